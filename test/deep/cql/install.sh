#!/bin/sh
# Fetches and builds the outside programs of the stage cql-outside, each into a folder NAME-VERSION
# of the cache directory. It skips what is installed. Without names it installs all programs, which
# takes half an hour on two cores. It needs Go, Java 17 with Maven, Python, npm, and Rust with
# OpenSSL's headers.
# Cassandra itself comes from bench/peers/install.sh.
#
#   sh test/deep/cql/install.sh [NAME…]
set -eu

# programs.js reads these lines.
gocql=2.1.2
jaeger=1.75.0
janusgraph=1.1.0
temporal=1.31.2
ycsb=1.0.3
dsbulk=1.10.0
java_driver=4.19.4
rust_driver=1.9.0
compressors=1
spring_data=5.2.0
cqlsh=6.2.2
express_cassandra=2.9.1
langchain=0.4.2

python_driver=3.30.1 # installed with cqlsh
node_driver=4.10.0   # installed with express-cassandra
llama_index=0.6.0    # its store for Cassandra, installed with LangChain

here=$(cd "$(dirname "$0")" && pwd)
cache="${XDG_CACHE_HOME:-$HOME/.cache}/cassiopeia/cql-outside"
export GOTOOLCHAIN=local GOFLAGS=-mod=mod CGO_ENABLED=0

# Copies a Go module to ./source, since tests need its fixtures and schemas, and enters the copy.
enter_module() {
  module=$(go mod download -json "$1" | sed -n 's/^[[:space:]]*"Dir": "\(.*\)",$/\1/p')
  cp -R "$module" source
  chmod -R u+w source
  cd source
}

# Puts Maven's artifacts GROUP:NAME:VERSION and their dependencies into ./jars.
fetch_jars() {
  {
    echo '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>'
    echo '<groupId>cassiopeia</groupId><artifactId>outside</artifactId><version>1</version>'
    echo '<dependencies>'
    for artifact in "$@"; do
      name_and_version=${artifact#*:}
      echo "<dependency><groupId>${artifact%%:*}</groupId>"
      echo "<artifactId>${name_and_version%:*}</artifactId>"
      echo "<version>${artifact##*:}</version></dependency>"
    done
    echo '</dependencies></project>'
  } >pom.xml
  mvn --batch-mode --quiet dependency:copy-dependencies \
    -DincludeScope=runtime -DoutputDirectory="$PWD/jars"
}

install_gocql() {
  enter_module "github.com/apache/cassandra-gocql-driver/v2@v$gocql"
  for tag in cassandra integration; do
    go test -vet=off -c -tags $tag -o "../gocql-$tag.test" .
  done
}

install_jaeger() {
  enter_module "github.com/jaegertracing/jaeger@v$jaeger"
  go test -vet=off -c -o ../jaeger.test ./internal/storage/integration
}

install_janusgraph() {
  fetch_jars "org.janusgraph:janusgraph-cql:$janusgraph"
}

install_temporal() {
  enter_module "go.temporal.io/server@v$temporal"
  go test -vet=off -c -o ../temporal.test ./common/persistence/tests
  # Our worker is built inside Temporal's module, which has the SDK among its dependencies.
  mkdir cmd/workflows
  cp "$here/temporal/workflows.go" cmd/workflows
  go build -o ../ ./cmd/server ./cmd/tools/cassandra ./cmd/workflows
}

install_ycsb() {
  enter_module "github.com/pingcap/go-ycsb@v$ycsb"
  # The bindings of other databases would take most of the time, and some need C libraries.
  sed -i '/go-ycsb\/db\//{/cassandra/!d}' cmd/go-ycsb/main.go
  go build -o ../go-ycsb ./cmd/go-ycsb
}

install_dsbulk() {
  set --
  for part in runner workflow-load workflow-unload connectors-csv connectors-json \
    executor-reactor batcher-reactor
  do
    set -- "$@" "com.datastax.oss:dsbulk-$part:$dsbulk"
  done
  fetch_jars "$@"
}

install_java_driver() {
  fetch_jars "org.apache.cassandra:java-driver-core:$java_driver" org.slf4j:slf4j-simple:2.0.16
}

# drivers.js builds the program again, which takes seconds once its dependencies are compiled.
install_rust_driver() {
  cp "$here"/drivers/rust/* .
  cargo add --quiet "scylla@=$rust_driver" --features openssl-010
  cargo build --quiet
}

# The drivers for Java and Python compress only if they find these libraries.
install_compressors() {
  fetch_jars org.lz4:lz4-java:1.8.0 org.xerial.snappy:snappy-java:1.1.10.7
  python3 -m venv .
  bin/pip install --quiet --target lz4 lz4==4.4.4
  bin/pip install --quiet --target snappy python-snappy==0.7.3
}

install_spring_data() {
  fetch_jars "org.springframework.data:spring-data-cassandra:$spring_data"
}

install_cqlsh() {
  python3 -m venv .
  bin/pip install --quiet "cqlsh==$cqlsh" "cassandra-driver==$python_driver"
}

install_express_cassandra() {
  echo '{}' >package.json
  npm install --no-audit --no-fund \
    "cassandra-driver@$node_driver" "express-cassandra@$express_cassandra"
}

# Both stores use the Python library cassio, which is no part of Cassiopeia.
install_langchain() {
  python3 -m venv .
  bin/pip install --quiet --no-compile "langchain-community==$langchain" cassio==0.1.10 \
    "llama-index-vector-stores-cassandra==$llama_index" "cassandra-driver==$python_driver"
}

all='gocql jaeger temporal ycsb dsbulk java_driver spring_data cqlsh express_cassandra langchain'
all="$all janusgraph rust_driver compressors"
for name in ${*:-$all}; do
  case " $all " in
    *" $name "*) ;;
    *) echo "$name is not one of: $all" >&2 && exit 2 ;;
  esac
  eval "folder=\$cache/$name-\$$name"
  # A Python environment cannot be moved, so each program is built in place and then marked.
  # shellcheck disable=SC2154 # set by eval
  if [ ! -e "$folder/installed" ]; then
    rm -rf "$folder"
    mkdir -p "$folder"
    (
      cd "$folder"
      "install_$name"
    )
    touch "$folder/installed"
  fi
  echo "$name is in $folder"
done
