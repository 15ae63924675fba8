// How fast changes reach watchers, and how fast many keys are read, with etcd's Go client (Debian:
// golang-etcd-server-dev), against a running cluster of etcd or raftkv.
//
//	export GO111MODULE=off GOPATH=/usr/share/gocode
//	go run etcd_watchers.go HOST:PORT[,HOST:PORT...] prefix|own WATCHERS RATE SECONDS
//	go run etcd_watchers.go HOST:PORT[,HOST:PORT...] range KEYS PAGE TIMES
//
// With `prefix`, all watchers see every change. With `own`, each one sees the changes of its own key. RATE is
// in changes per second. Every event has to arrive once and in order, or the program fails. `range` reads
// KEYS keys with values of 1 KiB at once, and in pages of PAGE. If $SERVERS has process ids, the last figure
// is the processor time of these processes. It prints one line:
//
//	prefix: 1000 watchers, 100/s, 100000 events, median 1.23 ms, p99 4.56 ms, longest 7.89 ms, servers 1.23 s
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// One connection carries so many watchers, as in an API server of Kubernetes.
const watchersOfClient = 100

var ctx = context.Background()

func need(err error, what string) {
	if err != nil {
		log.Fatalf("FAILED %s: %v", what, err)
	}
}

func connect(endpoints []string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second})
	need(err, "connection")
	return client
}

// Processor time of the servers, in seconds.
func used() float64 {
	ticks := 0
	for _, id := range strings.Fields(os.Getenv("SERVERS")) {
		stat, err := os.ReadFile("/proc/" + id + "/stat")
		need(err, "process")
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		for _, field := range fields[11:13] {
			count, err := strconv.Atoi(field)
			need(err, "processor time")
			ticks += count
		}
	}
	return float64(ticks) / 100
}

func summary(times []time.Duration) string {
	sort.Slice(times, func(a, b int) bool { return times[a] < times[b] })
	at := func(share float64) float64 {
		return float64(times[int(share*float64(len(times)-1))]) / float64(time.Millisecond)
	}
	return fmt.Sprintf("median %.2f ms, p99 %.2f ms, longest %.2f ms", at(0.5), at(0.99), at(1))
}

// Takes `changes` events of one key. Its version counts them. The value is the time at which it was sent.
func follow(events clientv3.WatchChan, changes int) []time.Duration {
	var times []time.Duration
	for len(times) < changes {
		answer, isOpen := <-events
		if !isOpen || answer.Err() != nil {
			log.Fatalf("FAILED a watch ended after %d of %d events: %v", len(times), changes, answer.Err())
		}
		now := time.Now().UnixNano()
		for _, event := range answer.Events {
			sent, err := strconv.ParseInt(string(event.Kv.Value), 10, 64)
			need(err, "value of an event")
			if event.Kv.Version != int64(len(times)+1) {
				log.Fatalf("FAILED event %d came in place of %d", event.Kv.Version, len(times)+1)
			}
			times = append(times, time.Duration(now-sent))
		}
	}
	return times
}

func watch(endpoints []string, kind, prefix string, watchers, rate, seconds int) {
	changes, keys := rate*seconds, 1
	if kind == "own" {
		keys = watchers
		changes -= changes % keys
	}
	var lock sync.Mutex
	var group sync.WaitGroup
	var times []time.Duration
	key := func(number int) string { return fmt.Sprintf("%s%06d", prefix, number) }
	var client *clientv3.Client
	for number := 0; number < watchers; number++ {
		if number%watchersOfClient == 0 {
			client = connect(endpoints)
		}
		var events clientv3.WatchChan
		if kind == "own" {
			events = client.Watch(ctx, key(number), clientv3.WithCreatedNotify())
		} else {
			events = client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		}
		if answer := <-events; !answer.Created {
			log.Fatalf("FAILED watcher %d: %v", number, answer)
		}
		group.Add(1)
		go func() {
			defer group.Done()
			own := follow(events, changes/keys)
			lock.Lock()
			defer lock.Unlock()
			times = append(times, own...)
		}()
	}
	begun, before := time.Now(), used()
	var puts sync.WaitGroup
	writer := connect(endpoints)
	for number := 0; number < changes; number++ {
		time.Sleep(time.Until(begun.Add(time.Duration(number) * time.Second / time.Duration(rate))))
		put := func(number int) {
			defer puts.Done()
			_, err := writer.Put(ctx, key(number%keys), strconv.FormatInt(time.Now().UnixNano(), 10))
			need(err, "put")
		}
		puts.Add(1)
		go put(number)
	}
	puts.Wait()
	group.Wait()
	fmt.Printf("%s: %d watchers, %.0f/s, %d events, %s, servers %.2f s\n", kind, watchers,
		float64(changes)/time.Since(begun).Seconds(), len(times), summary(times), used()-before)
}

func read(endpoints []string, prefix string, keys, page, times int) {
	client := connect(endpoints)
	value := string(bytes.Repeat([]byte("v"), 1024))
	for number := 0; number < keys; number += 100 {
		var puts []clientv3.Op
		for at := number; at < number+100 && at < keys; at++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%06d", prefix, at), value))
		}
		_, err := client.Txn(ctx).Then(puts...).Commit()
		need(err, "puts")
	}
	for _, limit := range []int{0, page} {
		before := used()
		var all []time.Duration
		for round := 0; round < times; round++ {
			begun, found, next, revision := time.Now(), 0, prefix, int64(0)
			for {
				end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix))
				answer, err := client.Get(ctx, next, end, clientv3.WithLimit(int64(limit)), clientv3.WithRev(revision))
				need(err, "range")
				found += len(answer.Kvs)
				if !answer.More {
					break
				}
				revision = answer.Header.Revision
				next = string(answer.Kvs[len(answer.Kvs)-1].Key) + "\x00"
			}
			if found != keys {
				log.Fatalf("FAILED %d of %d keys", found, keys)
			}
			all = append(all, time.Since(begun))
		}
		fmt.Printf("range: %d keys, pages of %d, %s, servers %.2f s\n", keys, limit, summary(all), used()-before)
	}
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 6 {
		log.Fatal("usage: etcd_watchers.go ENDPOINTS prefix|own WATCHERS RATE SECONDS | range KEYS PAGE TIMES")
	}
	var numbers []int
	for _, word := range os.Args[3:] {
		number, err := strconv.Atoi(word)
		need(err, "a number")
		numbers = append(numbers, number)
	}
	endpoints := strings.Split(os.Args[1], ",")
	prefix := fmt.Sprintf("/go/%d/", time.Now().UnixNano())
	switch os.Args[2] {
	case "prefix", "own":
		watch(endpoints, os.Args[2], prefix, numbers[0], numbers[1], numbers[2])
	case "range":
		read(endpoints, prefix, numbers[0], numbers[1], numbers[2])
	default:
		log.Fatalf("no such work: %s", os.Args[2])
	}
}
