// The steps of ../drivers.js with gocql.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"github.com/apache/cassandra-gocql-driver/v2/lz4"
	"github.com/apache/cassandra-gocql-driver/v2/snappy"
)

var input = bufio.NewReader(os.Stdin)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func endStep(what string) {
	fmt.Printf("passed: %s\nwaiting\n", what)
	_, err := input.ReadString('\n')
	check(err)
}

// connect lets the driver choose the version if that is 0.
func connect(keyspace string, version int, compressor gocql.Compressor) *gocql.Session {
	port, err := strconv.Atoi(os.Args[1])
	check(err)
	cluster := gocql.NewCluster("127.0.0.1")
	cluster.Port = port
	cluster.ProtoVersion = version
	cluster.Compressor = compressor
	cluster.Keyspace = keyspace
	cluster.DefaultIdempotence = true
	cluster.RetryPolicy = &gocql.SimpleRetryPolicy{NumRetries: 2}
	password := os.Getenv("PASSWORD")
	cluster.Authenticator = gocql.PasswordAuthenticator{Username: "app", Password: password}
	cluster.SslOpts = &gocql.SslOptions{CaPath: os.Args[2], EnableHostVerification: true}
	cluster.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(gocql.RoundRobinHostPolicy())
	session, err := cluster.CreateSession()
	check(err)
	return session
}

// write returns the address of the node that has served the write.
func write(session *gocql.Session, key int) string {
	iter := session.Query("INSERT INTO keys (key, value) VALUES (?, 'go')", key).Iter()
	check(iter.Close())
	return iter.Host().ConnectAddress().String()
}

func checkFraming(version int, name string, compressor gocql.Compressor) {
	session := connect("safe", version, compressor)
	defer session.Close()
	lines, err := os.ReadFile("values.txt")
	check(err)
	var running sync.WaitGroup
	for i, line := range strings.Split(string(lines), "\n") {
		running.Add(1)
		go func(key int, value string) {
			defer running.Done()
			check(session.Query("INSERT INTO keys (key, value) VALUES (?, ?)", key, value).Exec())
			var found string
			check(session.Query("SELECT value FROM keys WHERE key = ?", key).Scan(&found))
			if found != value {
				log.Fatalf("key %d has another value", key)
			}
		}(9000+i, fmt.Sprint("go", version, name, line))
	}
	running.Wait()
	fmt.Printf("passed: version %d, compression %s\n", version, name)
}

func main() {
	versionMax, err := strconv.Atoi(os.Getenv("VERSION_MAX"))
	check(err)
	for version := 3; version <= versionMax; version++ {
		checkFraming(version, "none", nil)
		checkFraming(version, "lz4", lz4.LZ4Compressor{})
		if version < 5 {
			checkFraming(version, "snappy", snappy.SnappyCompressor{})
		}
	}
	spread, safe := connect("spread", 0, snappy.SnappyCompressor{}), connect("safe", 0, nil)
	for key := 0; key < 60; key++ {
		fmt.Println("route", key, write(spread, key))
	}
	endStep("a login with TLS")

	for key := 3000; key < 3060; key++ {
		write(safe, key)
		var value string
		check(safe.Query("SELECT value FROM keys WHERE key = ?", key).Scan(&value))
		if value != "go" {
			log.Fatalf("key %d has the value %q", key, value)
		}
	}
	endStep("writes and reads while a node is killed")

	for key := 3000; write(safe, key) != "127.0.0.3"; key = 3000 + (key+1)%60 {
		time.Sleep(50 * time.Millisecond)
	}
	endStep("the restarted node is used again")
}
