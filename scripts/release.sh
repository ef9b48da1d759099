#!/usr/bin/env bash
# Builds the files of a release, and their checksums, into dist/release. It publishes nothing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

out=dist/release
version=$(node -p "require('./packages/cli/package.json').version")
read -ra known <<< "$(node -p "require('./scripts/binary/nodes').PLATFORMS.join(' ')")"
platforms=()
with_image=true

usage() {
  cat <<TEXT
Usage: npm run release -- [--tag TAG] [--no-image] [PLATFORM...]

Replaces $out with the npm packages, an executable for each platform, the packages and images
for Linux, and SHA256SUMS. Run it on Linux, with dpkg-deb, rpmbuild and Docker.

  PLATFORM     ${known[*]} (default: all)
  --tag TAG    fail unless TAG is v$version, the version of these sources
  --no-image   leave out the images, which need Docker
  --help       print this
TEXT
}

fail() { printf 'error: %s\n' "$*" >&2; exit 1; }

# Saves the image as a file for `docker load`. compose.yaml uses the tag `latest`.
#   make_image PLATFORM
make_image() {
  local processor=${1#linux-}
  docker build --file packaging/Dockerfile --platform "linux/${processor/x64/amd64}" \
    --build-arg "EXECUTABLE=$out/cassio-$1" --tag "cassiopeia:$version" --tag cassiopeia:latest .
  docker save "cassiopeia:$version" cassiopeia:latest |
    gzip > "$out/cassiopeia-image-$version-$1.tar.gz"
}

while (($# > 0)); do
  case $1 in
    --tag)
      [[ ${2-} == "v$version" ]] || fail "the tag is '${2-}', but the sources are v$version"
      shift ;;
    --no-image) with_image=false ;;
    -h | --help) usage; exit 0 ;;
    *)
      [[ " ${known[*]} " == *" $1 "* ]] || { usage >&2; fail "unknown argument: $1"; }
      platforms+=("$1") ;;
  esac
  shift
done
((${#platforms[@]} > 0)) || platforms=("${known[@]}")

rm -rf "$out" dist/packages/*.tgz
mkdir -p "$out"
npm run pack
cp dist/packages/*.tgz "$out"

for platform in "${platforms[@]}"; do
  npm run binary -- --platform "$platform" --out "$out"
  [[ $platform == linux-* ]] || continue
  # The packages' manual page comes from an executable that runs here.
  "$out/cassio-$platform" --version > /dev/null 2>&1 || npm run binary
  npm run linux-packages -- --out "$out" "$out/cassio-$platform"
  [[ $with_image == false ]] || make_image "$platform"
done

cd "$out"
# A prerelease's Linux packages have ~ in their names, which GitHub changes in an upload.
for file in *~*; do [[ ! -e $file ]] || mv "$file" "${file//\~/-}"; done
sums=$(sha256sum -- *)
tee SHA256SUMS <<< "$sums"
