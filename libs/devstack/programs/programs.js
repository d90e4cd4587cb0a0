/**
 * Every program that the development stack and this repository need, besides those of any Unix system.
 * `test/conventions/called-programs.spec.ts` fails if code calls another one.
 *
 * This folder is plain JavaScript, because the repository's scripts use it before anything is compiled.
 */

/**
 * @typedef {object} Program
 * @property {string} title
 * @property {string} [oldest] the oldest version that works; without it, each does
 * @property {string} [tooNew] with `oldest`: the first version that no longer works
 * @property {string} usedFor
 * @property {readonly string[]} commands names of the executable
 * @property {string} [versionArgument] default: `--version`
 * @property {readonly string[]} places directories to search after the path; `*` stands for a version,
 *   `$NAME` for a variable
 * @property {Packages} packages
 */

/**
 * The package that has the program, by where it comes from.
 *
 * @typedef {object} Packages
 * @property {string} [debian]
 * @property {string} [homebrew]
 * @property {string} [condaForge] with the version that is installed into the cache
 */

/** Homebrew does not put every formula on the path. @type {(formula: string) => readonly string[]} */
const homebrew = (formula) => ['/opt/homebrew', '/usr/local'].map((prefix) => `${prefix}/opt/${formula}/bin`);

/**
 * @typedef {'node' | 'java' | 'maven' | 'postgres' | 'pgbouncer' | 'go' | 'python' | 'prometheus'
 *   | 'promtool' | 'nginx' | 'chromium' | 'helm' | 'kubernetes' | 'kubectl' | 'cni' | 'dnsmasq' | 'etcd'
 *   | 'docker' | 'compose' | 'mmdebstrap' | 'ps' | 'lsof' | 'strace' | 'git' | 'jq' | 'curl' | 'openssl'
 *   | 'ip' | 'haproxy' | 'firefox' | 'java17'} ProgramName
 */

/** @type {Readonly<Record<ProgramName, Program>>} */
export const programs = {
  node: {
    title: 'Node',
    oldest: '26',
    usedFor: 'runs Atoll',
    commands: ['node'],
    places: [],
    packages: { homebrew: 'node' },
  },
  java: {
    title: 'Java',
    oldest: '17',
    usedFor: 'runs the Kafka brokers',
    commands: ['java'],
    versionArgument: '-version',
    places: ['$JAVA_HOME/bin', '/usr/lib/jvm/*/bin', ...homebrew('openjdk'), ...homebrew('openjdk@*')],
    packages: { debian: 'default-jre-headless', homebrew: 'openjdk', condaForge: 'openjdk=25.0.2' },
  },
  java17: {
    title: 'Java 17',
    oldest: '17',
    tooNew: '18',
    usedFor: 'runs Cassandra 5 in a benchmark and in one long test',
    commands: ['java'],
    versionArgument: '-version',
    places: ['/usr/lib/jvm/*/bin', ...homebrew('openjdk@17')],
    packages: { homebrew: 'openjdk@17', condaForge: 'openjdk=17.0.18' },
  },
  maven: {
    title: 'Maven', // needs Java and two seconds to tell its version
    usedFor: 'downloads Kafka',
    commands: ['mvn'],
    places: ['$MAVEN_HOME/bin', '/usr/share/maven/bin'],
    packages: { debian: 'maven', homebrew: 'maven', condaForge: 'maven=3.9.16' },
  },
  postgres: {
    title: 'Postgres',
    oldest: '15',
    usedFor: 'stores the events of each region',
    commands: ['postgres'],
    places: [
      ...['/usr/lib/postgresql/*/bin', '/usr/pgsql-*/bin', ...homebrew('postgresql@*')],
      '/Applications/Postgres.app/Contents/Versions/*/bin',
    ],
    packages: { debian: 'postgresql', homebrew: 'postgresql@18', condaForge: 'postgresql=18.6' },
  },
  pgbouncer: {
    title: 'PgBouncer',
    usedFor: 'pools the connections to Postgres, in tests',
    commands: ['pgbouncer'],
    places: ['/usr/sbin'],
    packages: { debian: 'pgbouncer', homebrew: 'pgbouncer' },
  },
  go: {
    title: 'Go',
    oldest: '1.21', // downloads the version that go.mod requires
    usedFor: 'compiles the checker of strong histories and an example, for tests',
    commands: ['go'],
    versionArgument: 'version',
    places: ['/usr/local/go/bin', '/usr/lib/go-*/bin'],
    packages: { homebrew: 'go', condaForge: 'go-nocgo=1.26.3' },
  },
  python: {
    title: 'Python',
    oldest: '3.15',
    usedFor: 'runs an example in a test',
    commands: ['python3'],
    // Debian's Python can be installed without the module that virtual environments need.
    versionArgument: '-cimport ensurepip, sys; print("version", sys.version)',
    places: [],
    packages: { homebrew: 'python', condaForge: 'python=3.15.1' },
  },
  prometheus: {
    title: 'Prometheus', // that of conda-forge does not know its version
    usedFor: 'reads the metrics in a test',
    commands: ['prometheus'],
    places: [],
    packages: { debian: 'prometheus', homebrew: 'prometheus', condaForge: 'prometheus=2.34.0' },
  },
  promtool: {
    title: 'promtool',
    oldest: '2.34',
    usedFor: 'tests the alert rules',
    commands: ['promtool'],
    places: [],
    packages: { debian: 'prometheus', homebrew: 'prometheus' },
  },
  nginx: {
    title: 'nginx',
    oldest: '1.20',
    usedFor: 'balances gRPC calls in a test',
    commands: ['nginx'],
    versionArgument: '-v',
    places: ['/usr/sbin'],
    packages: { debian: 'nginx-light', homebrew: 'nginx' },
  },
  chromium: {
    title: 'Chromium',
    oldest: '120',
    usedFor: 'opens web pages in tests',
    commands: ['chromium', 'chromium-browser', 'google-chrome', 'Chromium', 'Google Chrome'],
    places: ['/Applications/Chromium.app/Contents/MacOS', '/Applications/Google Chrome.app/Contents/MacOS'],
    packages: { debian: 'chromium', homebrew: 'google-chrome' },
  },
  firefox: {
    title: 'Firefox',
    oldest: '140',
    usedFor: 'runs the browser client in one long test',
    commands: ['firefox'],
    places: ['/Applications/Firefox.app/Contents/MacOS'],
    packages: { homebrew: 'firefox', condaForge: 'firefox=157.0' },
  },
  helm: {
    title: 'Helm',
    usedFor: 'packs the chart, and installs it in a test',
    commands: ['helm'],
    places: [],
    packages: { homebrew: 'helm', condaForge: 'kubernetes-helm=4.2.0' },
  },
  kubernetes: {
    title: 'kube-apiserver',
    usedFor: 'validates and runs the chart in tests',
    commands: ['kube-apiserver'],
    places: [],
    packages: { condaForge: 'kubernetes-server=1.34.3' },
  },
  kubectl: {
    title: 'kubectl',
    usedFor: 'runs the commands of the Kubernetes page in a test',
    commands: ['kubectl'],
    places: [],
    packages: { condaForge: 'kubernetes-client=1.34.3' },
  },
  cni: {
    title: 'CNI plugins',
    usedFor: 'connect the pods of a test',
    commands: ['host-local'],
    places: ['/usr/lib/cni', '/opt/cni/bin'],
    packages: { debian: 'containernetworking-plugins' },
  },
  dnsmasq: {
    title: 'dnsmasq',
    usedFor: 'resolves names for the pods of a test',
    commands: ['dnsmasq'],
    places: ['/usr/sbin'],
    packages: { debian: 'dnsmasq-base' },
  },
  etcd: {
    title: 'etcd',
    usedFor: 'stores the data of kube-apiserver in a test',
    commands: ['etcd'],
    places: [],
    packages: { homebrew: 'etcd', condaForge: 'etcd=3.4.16' },
  },
  docker: {
    title: 'Docker',
    oldest: '20.10',
    usedFor: 'runs regions in containers, in a test',
    commands: ['dockerd'],
    places: ['/usr/sbin'],
    packages: { debian: 'docker.io', homebrew: 'docker' },
  },
  compose: {
    title: 'Docker Compose',
    usedFor: 'runs docker-compose.yml in a test',
    commands: ['docker-compose'],
    places: [],
    packages: { homebrew: 'docker-compose', condaForge: 'docker-compose=5.5.1' },
  },
  mmdebstrap: {
    title: 'mmdebstrap',
    oldest: '1.3',
    usedFor: 'makes the base image of containers where no registry is reachable',
    commands: ['mmdebstrap'],
    places: [],
    packages: { debian: 'mmdebstrap' },
  },
  ps: {
    title: 'ps',
    usedFor: 'lists processes as on macOS, in a test',
    commands: ['ps'],
    places: [],
    packages: { debian: 'procps' },
  },
  lsof: {
    title: 'lsof',
    usedFor: 'lists working directories as on macOS, in a test',
    commands: ['lsof'],
    places: ['/usr/sbin'],
    packages: { debian: 'lsof' },
  },
  strace: {
    title: 'strace',
    usedFor: 'slows the disk of a Postgres in a test',
    commands: ['strace'],
    places: [],
    packages: { debian: 'strace' },
  },
  git: {
    title: 'Git',
    usedFor: 'lists the files of the repository, and checks out the last release, in tests',
    commands: ['git'],
    places: [],
    packages: { debian: 'git', homebrew: 'git' },
  },
  jq: {
    title: 'jq',
    usedFor: 'runs the commands of the page on deploys in a test',
    commands: ['jq'],
    places: [],
    packages: { debian: 'jq', homebrew: 'jq' },
  },
  curl: {
    title: 'curl',
    usedFor: 'sends requests and downloads files in tests',
    commands: ['curl'],
    places: [],
    packages: { debian: 'curl' },
  },
  openssl: {
    title: 'OpenSSL',
    usedFor: 'runs the commands of the Kubernetes page in a test',
    commands: ['openssl'],
    places: [],
    packages: { debian: 'openssl' },
  },
  ip: {
    title: 'ip',
    usedFor: 'sets up the network of the pods of a test',
    commands: ['ip'],
    places: ['/usr/sbin'],
    packages: { debian: 'iproute2' },
  },
  haproxy: {
    title: 'HAProxy',
    usedFor: 'queues requests in a benchmark',
    commands: ['haproxy'],
    places: ['/usr/sbin'],
    packages: { debian: 'haproxy', homebrew: 'haproxy' },
  },
};
