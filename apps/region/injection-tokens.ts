/** Tokens of the providers that are not instances of a class. Each comment names the type of the value. */

// SettingsModule
/** `Settings`, as they were at the start. */
export const SETTINGS = Symbol('Settings');
/** `EntityTypes` of the schema. */
export const DECLARED_TYPES = Symbol('DeclaredTypes');
/** `TlsCertificates`, or `undefined` if the process does not use TLS. */
export const CERTIFICATES = Symbol('Certificates');
/** `ProcessHost` */
export const HOST = Symbol('ProcessHost');
/** A string that is unique among the processes of the region, and new after every start. */
export const PROCESS_ID = Symbol('ProcessId');

// TelemetryModule
/** `PrometheusTelemetry` */
export const TELEMETRY = Symbol('Telemetry');
/** `ReportError` */
export const REPORT_ERROR = Symbol('ReportError');
/** `Audit` */
export const AUDIT = Symbol('Audit');

// PostgresModule
/** `PostgresEventLog` */
export const EVENT_LOG = Symbol('EventLog');

// EngineModule
/** `GuardedPorts` */
export const ENGINE_PORTS = Symbol('EnginePorts');
/** `RegionProcessConfig` */
export const ENGINE_CONFIG = Symbol('EngineConfig');
/** `Region` of the engine. */
export const ENGINE = Symbol('Engine');
/** `PeerServiceOptions`: how calls of other processes are authenticated, and who handles them. */
export const PEER_SERVICE = Symbol('PeerService');
/** A function that returns the `KeyFingerprints` of the keys in use. An engine in memory has none. */
export const KEY_FINGERPRINTS = Symbol('KeyFingerprints');

// OperationsModule
/** `RegionApi` */
export const REGION_API = Symbol('RegionApi');

// HttpModule
/** A function that returns the `OpenApiDocument`. */
export const OPENAPI = Symbol('OpenApi');
/** `ApiContext['storage']` */
export const STORAGE = Symbol('Storage');
