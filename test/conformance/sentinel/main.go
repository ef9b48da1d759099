// go-redis as a Sentinel client. Arguments and output: see ../sentinel.test.ts.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	options := &redis.FailoverOptions{
		MasterName:    "mymaster",
		SentinelAddrs: strings.Split(os.Args[1], ","),
		DialTimeout:   time.Second,
		DialerRetries: 1,
		MaxRetries:    1,
		ReadTimeout:   time.Second,
	}
	if len(os.Args) > 2 {
		options.Username, options.SentinelUsername = os.Args[2], os.Args[2]
		options.Password, options.SentinelPassword = os.Args[3], os.Args[3]
		ca, err := os.ReadFile(os.Args[4])
		if err != nil {
			panic(err)
		}
		options.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		options.TLSConfig.RootCAs.AppendCertsFromPEM(ca)
	}
	client := redis.NewFailoverClient(options)
	ctx := context.Background()
	for {
		started := time.Now().UnixMilli()
		if err := client.Set(ctx, "go", started, 0).Err(); err != nil {
			fmt.Fprintln(os.Stderr, "go-redis", err)
		} else if found, _ := client.Get(ctx, "go").Int64(); found == started {
			fmt.Println("served go-redis", started, time.Now().UnixMilli())
		}
		time.Sleep(100 * time.Millisecond)
	}
}
