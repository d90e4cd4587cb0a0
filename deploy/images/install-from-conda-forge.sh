#!/usr/bin/env bash
# Installs packages from conda-forge into a folder: install-from-conda-forge.sh FOLDER ARGUMENTS... The
# arguments are those of `micromamba create`. FOLDER/licenses gets the licences. Needs bzip2 and curl.
set -euo pipefail
folder=$1

case $(uname -m) in
  x86_64)
    platform=linux-64
    hash=8761c382127e6363bd9e0a2451aa3ef90d071a79133f736e2f759a3bf13040dd
    ;;
  aarch64)
    platform=linux-aarch64
    hash=e705ffeed90ce0659eb546e4b1e1028c9eaf0bc9cc854867b19ac5ce0ba5852f
    ;;
  *)
    echo "conda-forge: no packages for the CPU architecture $(uname -m); build on x86_64 or aarch64" >&2
    exit 1
    ;;
esac

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
curl -sSfL --retry 3 -o "$scratch/micromamba.tar.bz2" \
  "https://conda.anaconda.org/conda-forge/$platform/micromamba-2.9.0-0.tar.bz2"
echo "$hash  $scratch/micromamba.tar.bz2" | sha256sum --check --quiet
tar -xjf "$scratch/micromamba.tar.bz2" -C "$scratch" bin/micromamba
MAMBA_ROOT_PREFIX="$scratch/root" "$scratch/bin/micromamba" create --quiet --yes --no-rc \
  --override-channels --channel conda-forge --prefix "$folder" "${@:2}"

# Only the GCC runtime installs a licence text: its exception to the GPL, which is in Debian's
# common-licenses. The other texts stay in the downloaded packages. SQLite is in the public domain.
cp -r "$folder/share/licenses" "$folder/licenses"
find "$scratch/root" -type d -path '*/info/licenses' | while read -r licences; do
  cp -r "$licences" "$folder/licenses/$(basename "${licences%/info/licenses}")"
done
