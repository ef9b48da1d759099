#!/usr/bin/env bash
# Makes packages for Debian, Ubuntu and the systems with RPM from the one executable and `packaging`.
set -euo pipefail
# The modes in a package must not depend on who makes it.
umask 022

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
out="$root/dist"
formats=(deb rpm)
version=''
quick=false
executables=()

usage() {
  cat <<'TEXT'
Usage: scripts/linux-packages.sh [--out DIR] [--format deb|rpm] [--version VERSION] [--quick] [EXECUTABLE...]

Makes cassiopeia_VERSION_amd64.deb and cassiopeia-VERSION.x86_64.rpm from dist/cassio, which `npm run binary`
makes, or from the executables given; those for arm64 are recognised. It needs no root.

  --out DIR       where to write them (default: dist)
  --format NAME   only this one: deb needs dpkg-deb, rpm needs rpmbuild
  --version TEXT  instead of what `cassio --version` says
  --quick         compress little, for tests
  --help          print this
TEXT
}

fail() { printf 'error: %s\n' "$*" >&2; exit 1; }
say() { printf '%s\n' "$*" >&2; }

# Shows on a terminal how long it has taken, until `stop_clock`.
#   start_clock SINCE
clock=''
start_clock() {
  [[ -t 2 ]] || return 0
  (while sleep 1 && kill -0 $$ 2> /dev/null; do printf '\r%ds ' $((SECONDS - $1)) >&2; done) &
  clock=$!
}
stop_clock() {
  [[ -n $clock ]] || return 0
  kill "$clock" 2> /dev/null || true
  wait "$clock" 2> /dev/null || true
  clock=''
  printf '\r\033[K' >&2
}

# Runs a command that makes a package. That takes minutes, so it says first what will be made.
#   pack PATH COMMAND...
pack() {
  local patience=', which takes a minute or more'
  [[ $quick == false ]] || patience=''
  say "packing $(du -shL "$executable" | cut -f 1) into ${1#"$PWD/"}$patience"
  start_clock "$SECONDS"
  "${@:2}" > /dev/null
  stop_clock
  ls -sh "$1"
}

# What Debian and RPM call the processor of a program for Linux: field e_machine of elf(5).
processor_of() {
  [[ -f $1 ]] || fail "there is no $1; make it first: npm run binary"
  [[ $(head -c 4 "$1" | od -An -tx1) == ' 7f 45 4c 46' ]] || fail "$1 is no program for Linux"
  case "$(od -An -tu1 -j 18 -N 1 "$1" | tr -d ' ')" in
    62) echo amd64 x86_64 ;;
    183) echo arm64 aarch64 ;;
    *) fail "$1 is neither for x64 nor for arm64" ;;
  esac
}

# Lays the files of both kinds of package where they are installed, below a directory.
#   lay_files DIRECTORY EXECUTABLE SPEAKER     SPEAKER: one that runs here, and can tell about itself
lay_files() {
  local doc="$1/usr/share/doc/cassiopeia"
  install -D "$2" "$1/usr/bin/cassio"
  install -D "$root/packaging/first-install" "$1/usr/share/cassiopeia/first-install"
  install -D -m 644 "$root/packaging/cassiopeia.service" "$1/usr/lib/systemd/system/cassiopeia.service"
  install -D -m 644 "$root/packaging/cassiopeia.yaml" "$1/etc/cassiopeia/cassiopeia.yaml"
  install -m 644 "$root/packaging/cassiopeia-agent.service" "$1/usr/lib/systemd/system"
  install -m 644 "$root/packaging/agent-as-root.conf" "$1/usr/share/cassiopeia"
  install -m 644 "$root/packaging/agent.yaml" "$1/etc/cassiopeia"
  install -d "$1/var/lib/cassiopeia" "$1/usr/share/man/man1" "$doc"
  "$3" --man-page | gzip -9n > "$1/usr/share/man/man1/cassio.1.gz"
  "$3" --licenses > "$doc/copyright"
  gzip -9n < "$root/CHANGELOG.md" > "$doc/changelog.gz"
}

# make_deb WORK FILES VERSION PROCESSOR
make_deb() {
  local package="$1/deb" path="$out/cassiopeia_$3_$4.deb"
  local compression=(-Zxz)
  [[ $quick == false ]] || compression=(-Zzstd -z1)
  mkdir "$package"
  cp -a "$2/." "$package"
  cp -r "$root/packaging/deb" "$package/DEBIAN"
  chmod -R go+rX "$package/DEBIAN"
  sed -i "s/@VERSION@/$3/; s/@ARCHITECTURE@/$4/; s/@KIBIBYTES@/$(du -sk "$2" | cut -f 1)/" \
    "$package/DEBIAN/control"
  (cd "$package" && find etc -type f -printf '/%p\n' > DEBIAN/conffiles &&
    find usr -type f -exec md5sum {} + > DEBIAN/md5sums)
  pack "$path" dpkg-deb --root-owner-group "${compression[@]}" --build "$package" "$path"
}

# make_rpm WORK FILES VERSION PROCESSOR
make_rpm() {
  local payload=w19.zstdio
  [[ $quick == false ]] || payload=w1.zstdio
  pack "$out/cassiopeia-$3.$4.rpm" rpmbuild -bb --quiet --target "$4" \
    --define "_topdir $1/rpm" --define "_tmppath $1" --define "_dbpath $1" --define "_rpmdir $out" \
    --define "version $3" --define "laid_files $2" --define "_binary_payload $payload" \
    "$root/packaging/rpm/cassiopeia.spec"
}

while (($# > 0)); do
  case $1 in
    --out) out="$(mkdir -p "$2" && cd "$2" && pwd)"; shift ;;
    --format) formats=("$2"); shift ;;
    --version) version="$2"; shift ;;
    --quick) quick=true ;;
    -h | --help) usage; exit 0 ;;
    -*) usage >&2; fail "unknown argument: $1" ;;
    *) executables+=("$1") ;;
  esac
  shift
done
((${#executables[@]} > 0)) || executables=("$root/dist/cassio")

for format in "${formats[@]}"; do
  case $format in
    deb) command -v dpkg-deb > /dev/null || fail 'there is no dpkg-deb; install dpkg, or say --format rpm' ;;
    rpm) command -v rpmbuild > /dev/null ||
      fail 'there is no rpmbuild; install rpm (Debian, Ubuntu) or rpm-build, or say --format deb' ;;
    *) fail "there is no format $format; it is deb or rpm" ;;
  esac
done

work="$(mktemp -d)"
trap 'stop_clock; rm -rf "$work"' EXIT
for executable in "${executables[@]}"; do
  processors="$(processor_of "$executable")"
  # Texts are the same for all processors.
  speaker="$(realpath "$executable")"
  "$speaker" --version > /dev/null 2>&1 || speaker="$root/dist/cassio"
  "$speaker" --version > /dev/null 2>&1 ||
    fail "$executable cannot run here; make one that can, as it knows the manual: npm run binary"
  # Both systems sort 1.0~rc.1 before 1.0, as semantic versions sort 1.0-rc.1.
  name="${version:-$("$speaker" --version 2> /dev/null)}"
  name="${name/-/\~}"
  files="$work/files"
  lay_files "$files" "$executable" "$speaker"
  for format in "${formats[@]}"; do
    case $format in
      deb) make_deb "$work" "$files" "$name" "${processors% *}" ;;
      rpm) make_rpm "$work" "$files" "$name" "${processors#* }" ;;
    esac
  done
  rm -rf "${work:?}"/*
done
