// go-redis: what a lock protects, and a script that releases it only for its owner.
// go run lock.go PORT SECONDS     prints "writing", then how often it has counted, and how often that failed
package main

import (
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"time"

	"gopkg.in/redis.v5"
)

var release = redis.NewScript(`if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])`)

func count(client *redis.Client) (bool, error) {
	token := strconv.FormatInt(rand.Int63(), 36)
	taken, err := client.SetNX("lock", token, 2*time.Second).Result()
	if err != nil || !taken {
		return false, err
	}
	number, err := client.Get("count").Int64()
	if err != nil && err != redis.Nil {
		return false, err
	}
	if err := client.Set("count", number+1, 0).Err(); err != nil {
		return false, err
	}
	return true, release.Run(client, []string{"lock"}, token).Err()
}

func main() {
	rand.Seed(time.Now().UnixNano())
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[1], ReadTimeout: 10 * time.Second})
	seconds, _ := strconv.ParseFloat(os.Args[2], 64)
	done, failed := 0, 0
	fmt.Println("writing")
	for end := time.Now().Add(time.Duration(seconds * float64(time.Second))); time.Now().Before(end); {
		counted, err := count(client)
		if counted {
			done++
		} else {
			time.Sleep(2 * time.Millisecond)
		}
		if err != nil {
			failed++
		}
	}
	fmt.Println(done, failed, client.Get("count").Val())
}
