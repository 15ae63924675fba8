// go-redis over TLS, as the user of a certificate: go run go_redis.go PORT FOLDER
package main

import (
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"strings"

	"gopkg.in/redis.v5"
)

func need(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	port, folder := os.Args[1], os.Args[2]
	ca, err := os.ReadFile(folder + "/ca.pem")
	need(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	own, err := tls.LoadX509KeyPair(folder+"/shop.pem", folder+"/shop-key.pem")
	need(err)
	client := redis.NewClient(&redis.Options{
		Addr:      "localhost:" + port,
		TLSConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}, ServerName: "localhost"},
	})
	need(client.Set("shop:go", "1", 0).Err())
	value, err := client.Get("shop:go").Result()
	need(err)
	if value != "1" {
		log.Fatalf("it reads %q", value)
	}
	err = client.Get("other").Err()
	if err == nil || !strings.HasPrefix(err.Error(), "NOPERM") {
		log.Fatalf("it may not read that, but gets: %v", err)
	}
}
