#!/bin/sh
# Runs a command on an imitation of macOS. `systems.js` calls this in namespaces of its own.
#
#   as-macos.sh FOLDER PROGRAM [ARGUMENT...]
#
# Node reports darwin. There is no /proc, /sys or flock, 127.0.0.1 is the only address, and a
# process may open 256 files. The kernel, the file system and ps are still those of Linux.
set -eu
folder=$1
shift
# This process is the first of its namespace only if the mounts below are private.
[ $$ -eq 1 ] || { echo "use: node test/laptops/run.js macos" >&2; exit 2; }

ip link set lo up
ip address del 127.0.0.1/8 dev lo
ip address add 127.0.0.1/32 dev lo

# Linux's ps needs /proc, so it gets the hidden one.
mkdir "$folder/proc" "$folder/bin"
mount --rbind /proc "$folder/proc"
cat > "$folder/bin/ps" <<END
#!/bin/sh
exec unshare --mount sh -c 'mount --rbind "\$0" /proc && exec "\$@"' '$folder/proc' '$(command -v ps)' "\$@"
END
chmod +x "$folder/bin/ps"

if flock=$(command -v flock); then mount --bind /dev/null "$flock"; fi
mount -t tmpfs none /sys
mount -t tmpfs none /proc
ulimit -n 256

export PATH="$folder/bin:$PATH"
export NODE_OPTIONS="--require \"$(dirname "$0")/report-darwin.js\""
# Without exec, this shell stays and collects the nodes whose parents have ended.
"$@"
exit $?
