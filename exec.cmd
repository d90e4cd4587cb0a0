@rem The `exec` of package.json for cmd.exe, which has none. On Linux, signals to npm reach a program only with `exec`.
@%*
