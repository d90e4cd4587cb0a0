#!/usr/bin/env bash
# Creates a Windows 10 in the folder $WINEPREFIX, with Node and npm of conda-forge in C:\Program Files\nodejs.
# Usage: prepare-wine.sh PATH-OF-WINE
set -euo pipefail
wine=$1

# Node 24 aborts in V8 under Wine 8.
package=nodejs-22.22.2-h80d1838_0.conda
hash=cfc634e30f0a8346eff67d9f49590c41d906907bb0cf34b8ef92a28b65c7c72a

"$wine" winecfg -v win10
cd "$WINEPREFIX/drive_c"

curl -sSfL --retry 3 --max-time 120 -O "https://conda.anaconda.org/conda-forge/win-64/$package"
echo "$hash  $package" | sha256sum --check --quiet
mkdir 'Program Files/nodejs'
unzip -p "$package" 'pkg-*' | tar --zstd -x -C 'Program Files/nodejs'

# The bundler needs a DLL that is missing in Wine 8. This one forwards its call for random bytes to an older
# function.
dll=windows/system32/bcryptprimitives.dll
if [[ ! -e $dll ]]; then
  printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >forward.def
  ld -m i386pep --shared -e 0 forward.def -o "$dll"
fi

# Under Wine 8, a socket with TCP keep-alive cannot connect, so every `fetch` fails. NODE_OPTIONS loads this
# file.
echo "require('node:net').Socket.prototype.setKeepAlive = function () { return this; };" >no-keep-alive.cjs
