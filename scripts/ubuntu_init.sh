#!/usr/bin/env bash
# Sets up a bare Ubuntu or Debian machine to run a node of Cassiopeia as a service. Running it again changes nothing
# that is right already. It needs no other file of this repository when a package lies beside it.
set -euo pipefail

readonly SETTINGS=/etc/cassiopeia/cassiopeia.yaml
readonly SECRET=/etc/cassiopeia/secret
readonly DATA=/var/lib/cassiopeia
readonly PORT=9000
readonly CORE_MIB=384
readonly NODE_MAJOR=20
readonly START_SECONDS_MAX=60

here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
root="$(dirname "$here")"
file=''
listen=''
members=''
join=''
add=false
cores=''
secret_file=''
dry_run=false
develop=false
# Whether the service runs with something else than what is installed now.
changed=false
replaces=false
# Whether a node that has data gets other cores.
switches=false

usage() {
  cat <<'TEXT'
Usage: scripts/ubuntu_init.sh [--members HOST:PORT,... | --join HOST:PORT,... [--add]]
                              [--listen HOST:PORT] [--cores N] [--secret-file PATH] [--file PATH] [--dry-run]
       scripts/ubuntu_init.sh --develop [--dry-run]

Sets up Ubuntu 22.04 or Debian 12, or a later one, to run a node of Cassiopeia:

  1. installs the package: --file, or what lies in dist or beside this script, or one built from this clone
  2. writes the node's address, its cluster and the secret to /etc/cassiopeia
  3. starts the service, or says how to start the node where systemd does not run

  --members LIST      all nodes that found the cluster, the same list on each machine (default: this one alone)
  --join LIST         instead of --members: some nodes of a cluster that runs already, which this one joins;
                      srv:NAME finds them by DNS, and needs --listen
  --add               with --join: the node takes its share of the data by itself, or the place of the
                      member that had its address
  --listen HOST:PORT  this node's address (default: the one of --members that is this machine's; with --join
                      the one that reaches those nodes, and port 9000; with neither 127.0.0.1:9000)
  --cores N           cores that serve requests: 1, 2, 4, 8, 16 or auto (default: as before, at first 1);
                      above 1, first open as many ports after the node's own in your firewall
  --secret-file PATH  the cluster's secret: a copy of /etc/cassiopeia/secret from one of its machines
  --file PATH         cassiopeia_VERSION_ARCHITECTURE.deb, or the executable cassio
  --develop           prepare this clone to build, test and change Cassiopeia instead
  --dry-run           say what would be done, and do nothing
  --help              print this
TEXT
}

say() { printf '%s\n' "$*"; }
fail() { printf 'error: %s\n' "$*" >&2; exit 1; }

# Shows what a command writes to standard output only if it fails.
run() {
  if [[ $dry_run == true ]]; then
    say "would run: $*"
  else
    say "running: $*"
    "$@" >"$work/output" || { cat "$work/output" >&2; fail "that did not work: $*"; }
  fi
}

# What stands before a command that needs root, here and in what a person is told to type.
if [[ $EUID -eq 0 ]]; then as_root=(); else as_root=(sudo); fi
if [[ $EUID -eq 0 && -z ${SUDO_USER-} ]]; then sudo=''; else sudo='sudo '; fi

apt_install() {
  # A bare machine has no lists of packages yet.
  if ! compgen -G '/var/lib/apt/lists/*_Packages*' >/dev/null; then run "${as_root[@]}" apt-get update -qq; fi
  run "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --no-install-recommends "$@"
}

# ---- The package

# Prints the path of the package or executable to install, the newest if there are several; nothing if there is none.
find_file() {
  local architecture path newest=''
  architecture="$(dpkg --print-architecture)"
  for path in {"$here","$root/dist"}/{cassiopeia_*_"$architecture".deb,cassio}; do
    if [[ -f $path && (-z $newest || $path -nt $newest) ]]; then newest="$path"; fi
  done
  printf '%s' "$newest"
}

build_executable() {
  [[ -f $root/package-lock.json ]] ||
    fail 'there is no package here, and no clone to build one from; name one with --file'
  say 'there is no package yet: building one from this clone, which takes some minutes'
  if ! has_node; then borrow_node; fi
  if [[ ! -d $root/node_modules ]]; then run npm --prefix "$root" ci; fi
  run npm --prefix "$root" run binary
}

has_node() {
  command -v npm >/dev/null && command -v node >/dev/null &&
    node -e "process.exit(Number.parseInt(process.versions.node, 10) >= $NODE_MAJOR ? 0 : 1)"
}

# The system's own Node is too old, but its npm can get a newer one; it stays in the clone.
borrow_node() {
  local directory="$root/dist/node" processor=x64
  if [[ $(dpkg --print-architecture) == arm64 ]]; then processor=arm64; fi
  if [[ ! -x $directory/bin/node ]]; then
    command -v npm >/dev/null || apt_install npm
    run npm pack --silent --pack-destination "$work" "node-linux-$processor@$NODE_MAJOR"
    run mkdir -p "$directory"
    run tar -xzf "$work/node-linux-$processor"-*.tgz -C "$directory" --strip-components=1
  fi
  export PATH="$directory/bin:$PATH"
}

install_package() {
  local installed
  if [[ $file != *.deb ]]; then
    [[ -x $root/scripts/linux-packages.sh ]] ||
      fail "$file is no package, and only a clone can make one of it; name a .deb with --file"
    run "$root/scripts/linux-packages.sh" --format deb --quick --out "$work" "$file"
    file="$(ls "$work"/cassiopeia_*.deb 2>/dev/null)" || return 0
  fi
  installed="$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' cassiopeia 2>/dev/null)" || true
  # Builds of one version may differ.
  if [[ $installed == installed* ]] &&
    dpkg-deb --info "$file" md5sums | cmp -s - /var/lib/dpkg/info/cassiopeia.md5sums; then
    say "cassiopeia ${installed#* } is installed"
    return
  fi
  # Settings that were changed here stay.
  apt_install --reinstall -o Dpkg::Options::=--force-confold -o APT::Sandbox::User=root "$(realpath "$file")"
}

# ---- Settings

check_address() {
  [[ $2 =~ ^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):[0-9]+$ ]] ||
    fail "$1 takes HOST:PORT, such as 10.0.0.1:9000, not '$2'"
}

# srv:9000 is a host and a port.
is_srv() { [[ $1 =~ ^srv:[A-Za-z0-9._-]+$ && ! $1 =~ :[0-9]+$ ]]; }

host_of() {
  local host="${1%:*}"
  host="${host#[}"
  printf '%s' "${host%]}"
}

# The member that is this machine's; nothing when that is not clear.
own_member() {
  local names host member found=''
  names=" $(hostname) $(hostname -I 2>/dev/null) $(hostname -f 2>/dev/null) "
  for member in ${members//,/ }; do
    host="$(host_of "$member")"
    if [[ $names == *" $host "* ]]; then found+="$member "; fi
  done
  # Two of them would be two nodes.
  if [[ $found == *' '?* ]]; then found=''; fi
  printf '%s' "${found% }"
}

# The address by which this machine reaches a node; nothing when that is not clear.
address_towards() {
  local host
  if is_srv "$1"; then return; fi
  host="$(getent ahosts "$(host_of "$1")" | awk 'NR == 1 { print $1 }')" || return 0
  host="$(ip -o route get "$host" 2>/dev/null | sed -n 's/.* src \([^ ]*\).*/\1/p')" || return 0
  if [[ $host == *:* ]]; then host="[$host]"; fi
  printf '%s' "${host:+$host:$PORT}"
}

check_settings() {
  local member
  members="${members// /}"
  join="${join// /}"
  for member in ${members//,/ }; do check_address --members "$member"; done
  for member in ${join//,/ }; do is_srv "$member" || check_address --join "$member"; done
  [[ -z $cores || $cores =~ ^(1|2|4|8|16|auto)$ ]] || fail "--cores takes 1, 2, 4, 8, 16 or auto, not '$cores'"
  if [[ $cores =~ ^(2|4|8|16)$ ]] && (($(getconf _PHYS_PAGES) * $(getconf PAGESIZE) < cores * CORE_MIB * 2 ** 20)); then
    fail "each core needs $CORE_MIB MiB of memory: give fewer --cores, or auto"
  fi
  [[ $add == false || -n $join ]] || fail '--add needs --join: the nodes that found a cluster have their share'
  if [[ -n $listen ]]; then check_address --listen "$listen"; fi
  if [[ -n $join ]]; then
    check_join
    return
  fi
  if [[ -n $members && -z $listen ]]; then
    listen="$(own_member)"
    [[ -n $listen ]] || fail "none of --members is clearly this machine; say which one with --listen"
  fi
  if [[ -z $listen ]]; then return; fi
  members="${members:-$listen}"
  [[ ,$members, == *",$listen,"* ]] || fail "--members has to name this node, too: $listen"
}

check_join() {
  [[ -z $members ]] || fail '--members founds a cluster, and --join joins one that runs: give one of them'
  [[ -n $secret_file || -e $SECRET ]] ||
    fail "--join needs the cluster's secret: a copy of $SECRET from one of its machines, by --secret-file"
  listen="${listen:-$(address_towards "${join%%,*}")}"
  [[ -n $listen ]] || fail "it is not clear by which address others reach this machine; say it with --listen"
  case "$(host_of "$listen")" in
    0.0.0.0 | ::) fail "--listen takes the address by which others reach this node, not $listen" ;;
  esac
  [[ ,$join, != *",$listen,"* ]] || fail "--join names other nodes, which run already, not this one: $listen"
}

# Copies settings with one of them set, in the place of those that it excludes. They may be lists over several lines.
#   with_setting NAME VALUE [EXCLUDED...] < FILE
with_setting() {
  LC_ALL=C awk -v names=" $1 ${*:3} " -v line="$1: '$2'" '
    # A line of YAML would make a file in JSON invalid.
    !begun && /^(\357\273\277)?(---)?[ \t]*[{]/ { json = 1; exit }
    /^[^#]*:/ { begun = 1 }
    # A setting lasts until the next name, which may have capitals, quotes or a byte-order mark.
    match($0, /^[^ \t#{-][^:#{]*:/) {
      name = tolower(substr($0, 1, RLENGTH))
      gsub(/[^a-z-]/, "", name)
      inside = index(names, " " name " ")
      if (inside && !found++) print line
    }
    !inside || /^(#|\r?$)/ { print }
    END { if (json) exit 1; if (!found) print line }' ||
    fail "$SETTINGS is in JSON, which this script cannot edit: set $1 there yourself, or write the file in YAML"
}

# Prints the names and values in a settings file, without comments, quotes and the marks of lists.
words_of() { sed -E 's/(^|[[:space:]])#.*//; s/^ *- //' "$1" | tr -s "[:space:]'\",[]" '[\n*]'; }

write_settings() {
  local way=(members "$members" join add found)
  if [[ -n $join ]]; then way=(join "$join" members found); fi
  if [[ -n $listen ]]; then
    if [[ ! -f $SETTINGS ]]; then
      say "would set listen to $listen and ${way[0]} to ${way[1]} in $SETTINGS"
    else
      with_setting listen "$listen" < "$SETTINGS" | with_setting "${way[@]}" > "$work/settings"
      # Once a node is in a cluster, its settings do not change who else is.
      if ! has_data; then
        put "$work/settings" "$SETTINGS" 644 root
      elif [[ $(words_of "$work/settings") != "$(words_of "$SETTINGS")" ]]; then
        fail "this node has data of a cluster already, whose members are changed by: ${sudo}cassio members --help
$SETTINGS and $DATA stay as they are"
      fi
    fi
  fi
  if [[ -n $secret_file ]]; then write_secret; fi
  if [[ $add == true ]]; then write_setting add true; fi
  if [[ -n $cores ]]; then write_cores; fi
}

has_terminal() { [[ -t 0 ]]; }

# Another secret cuts a member off from its cluster. It is not refused, as the node may have started with a wrong one.
write_secret() {
  local answer former
  if [[ -f $SECRET ]] && has_data && ! "${as_root[@]}" cmp -s "$secret_file" "$SECRET"; then
    former="$SECRET.before-$(date +%s)"
    say "warning: this node has data and another secret; with the new one it cannot reach nodes that have the old one"
    if [[ $dry_run == false ]] && has_terminal; then
      read -r -p 'Replace the secret? [y/N] ' answer || true
      [[ $answer == [yY]* ]] || fail "$SECRET stays as it is"
    fi
    say "the old secret is kept as $former"
    put "$SECRET" "$former" 600 root
  fi
  put "$secret_file" "$SECRET" 640 cassiopeia
}

# Sets what a node may change even if it has data.
#   write_setting NAME VALUE
write_setting() {
  if [[ $(setting "$1") == "$2" ]]; then return; fi
  if [[ ! -f $SETTINGS ]]; then
    say "would set $1 to $2 in $SETTINGS"
    return
  fi
  # A node that refuses its settings would stay down after the restart.
  run "${as_root[@]}" cassio node --config "$SETTINGS" "--$1" "$2" --check-config
  with_setting "$1" "$2" < "$SETTINGS" > "$work/settings"
  put "$work/settings" "$SETTINGS" 644 root
}

write_cores() {
  local before port count="${cores/auto/16}"
  port="${listen:-$(setting listen)}"
  port="${port##*:}"
  if ((count > 1)); then
    say "a firewall must let nodes and clients reach the TCP ports ${port:=$PORT} to $((10#$port + count))"
  fi
  before="$(setting cores)"
  if [[ $cores == "${before:-1}" ]]; then return; fi
  write_setting cores "$cores"
  if [[ -f $SETTINGS ]] && has_data; then switches=true; fi
}

# Prints a setting that has one value; nothing if it is not set.
setting() {
  if [[ -f $SETTINGS ]]; then sed -n "s/^$1: *['\"]*\([^'\"#[:space:]]*\).*/\1/p" "$SETTINGS"; fi
}

# The top of a new volume has a lost+found.
has_data() { [[ -n $("${as_root[@]}" find "$DATA" -mindepth 1 ! -name lost+found -print -quit) ]]; }

# Makes a file the same as another one.
#   put FROM TO MODE GROUP
put() {
  if "${as_root[@]}" cmp -s "$1" "$2"; then return; fi
  run "${as_root[@]}" install -m "$3" -o root -g "$4" "$1" "$2"
  changed=true
}

# ---- The service

start_service() {
  if systemctl --quiet is-active cassiopeia && [[ $changed == true ]]; then
    run "${as_root[@]}" systemctl restart cassiopeia
  fi
  if systemctl --quiet is-active cassiopeia && systemctl --quiet is-enabled cassiopeia; then
    say 'the service runs'
  else
    run "${as_root[@]}" systemctl enable --now cassiopeia
  fi
}

# The node's own answer, by HTTP on its port. A node at the address of a member whose disk is lost
# is ready only once it has that member's data, and the command for that comes after this script.
is_ready() {
  local address code rest
  address="$(setting listen)"
  exec 3<>"/dev/tcp/$(host_of "$address")/${address##*:}" || return 1
  printf 'GET /ready HTTP/1.0\r\n\r\n' >&3
  read -r _ code _ <&3
  read -r -t 2 -d '' rest <&3 || true
  exec 3>&-
  if [[ $rest == *'former member'* ]]; then replaces=true; fi
  [[ $code == 200 || $replaces == true ]]
} 2>/dev/null

wait_until_ready() {
  local seconds=0
  say 'waiting until the node is ready'
  until is_ready; do
    if ((seconds == START_SECONDS_MAX)) || systemctl --quiet is-failed cassiopeia; then
      fail "the node is not ready; ${sudo}journalctl -u cassiopeia tells why"
    fi
    seconds=$((seconds + 1))
    sleep 1
  done
}

explain_start() {
  local as_node='sudo -u cassiopeia'
  if [[ -z $sudo ]]; then as_node='setpriv --reuid cassiopeia --regid cassiopeia --init-groups'; fi
  cat <<TEXT

systemd does not run here, as in many containers. Start the node by hand, and leave it running:
  $as_node cassio node --config $SETTINGS
TEXT
}

explain_next() {
  if [[ $members == *,* && -z $secret_file && $switches == false ]]; then
    cat <<TEXT

The cluster forms when all members run. On each of the others, with a copy of this machine's $SECRET:
  scripts/ubuntu_init.sh --members $members${cores:+ --cores $cores} --secret-file COPY
TEXT
  fi
  if [[ $replaces == true ]]; then
    cat <<TEXT

This node has the address of a member whose data is gone. It is ready once it has taken that place.
This shows the command, or the progress:
  ${sudo}cassio members
TEXT
  elif [[ $switches == true ]]; then
    local address
    address="$(setting advertise)"
    address="${address:-$(setting listen)}"
    cat <<TEXT

Once the node has restarted, its data is fitted to the cores by:
  ${sudo}cassio members --add ${address:-HOST:PORT}
TEXT
  elif [[ $add == true || (-n $join && $(setting add) == true) ]]; then
    cat <<TEXT

The node takes its share of the data by itself. This shows the progress:
  ${sudo}cassio members
TEXT
  elif [[ -n $join ]]; then
    cat <<TEXT

A node that has joined gets its share of the data by:
  ${sudo}cassio members --add $listen
TEXT
  fi
  cat <<TEXT

Then try:
  ${sudo}cassio set ryan jiang
  ${sudo}cassio get ryan
TEXT
}

# ---- What is asked

need_value() { [[ $# -gt 1 && -n $2 ]] || fail "$1 needs a value"; }

while (($# > 0)); do
  case $1 in
    --file) need_value "$@"; file="$2"; shift ;;
    --listen) need_value "$@"; listen="$2"; shift ;;
    --members) need_value "$@"; members="$2"; shift ;;
    --join) need_value "$@"; join="$2"; shift ;;
    --add) add=true ;;
    --cores) need_value "$@"; cores="$2"; shift ;;
    --secret-file) need_value "$@"; secret_file="$2"; shift ;;
    --dry-run) dry_run=true ;;
    --develop) develop=true ;;
    -h | --help) usage; exit 0 ;;
    *) usage >&2; fail "unknown argument: $1" ;;
  esac
  shift
done

if [[ $develop == true ]]; then
  if [[ $dry_run == true ]]; then set -- --dry-run; fi
  exec "$here/prepare-clone.sh" "$@"
fi

command -v apt-get >/dev/null || fail 'this is neither Ubuntu nor Debian; docs/operating/install.md tells of other systems'
[[ $EUID -eq 0 ]] || command -v sudo >/dev/null || fail 'this needs root, and there is no sudo'
[[ -z $file || -r $file ]] || fail "--file cannot be read: $file"
[[ -z $secret_file || -s $secret_file ]] || fail "--secret-file has no secret: $secret_file"
check_settings

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
file="${file:-$(find_file)}"
if [[ -z $file ]]; then
  build_executable
  file="$root/dist/cassio"
fi
install_package
write_settings
if [[ ! -d /run/systemd/system ]]; then
  explain_start
else
  start_service
  # Others may not even be set up.
  [[ ($members == *,* && $switches == false) || $dry_run == true ]] || wait_until_ready
fi
explain_next
