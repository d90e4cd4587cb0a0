#!/usr/bin/env bash
# Installs Node and its libraries from conda-forge into a folder: install-node.sh FOLDER. The lock file has
# the hash of each package. To update it: micromamba create -p FOLDER -c conda-forge nodejs=VERSION, then
# write one line per file in FOLDER/conda-meta, from its `url` and `sha256`.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")

if [[ $(uname -m) == x86_64 ]]; then
  packages=(--file "$here/node-linux-64.lock")
else
  # There is no lock file for Arm: the version is fixed, and the channel's index has the hashes.
  packages=(nodejs=26.10.0)
fi
"$here/../install-from-conda-forge.sh" "$1" "${packages[@]}"
