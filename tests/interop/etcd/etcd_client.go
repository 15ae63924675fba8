// etcd's Go client (Debian: golang-etcd-server-dev), which nobody of this project wrote, against a
// running cluster.
//
//	export GO111MODULE=off GOPATH=/usr/share/gocode
//	go run etcd_client.go HOST:PORT[,HOST:PORT...] check
//	go run etcd_client.go HOST:PORT[,HOST:PORT...] KIND CLIENTS SECONDS [CONNECTIONS]
//
// `check` uses sessions, locks, elections, watches and leases, and says what fails. KIND is `put`, `get`
// or `txn`: each client sends one request after the other, with keys of 48 bytes and values of 512
// bytes. `txn` changes a key as an API server of Kubernetes does, if it is still at the expected
// revision. The clients share CONNECTIONS, or each has its own. It prints one line:
//
//	put: 10 clients, 5 s, 1234.5/s, median 1.23 ms, p99 4.56 ms, 0 failed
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
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

// Each client of a load has this many keys of its own.
const keysOfClient = 100

var ctx = context.Background()

func need(err error, what string) {
	if err != nil {
		log.Fatalf("FAILED %s: %v", what, err)
	}
}

func must(isTrue bool, what string, found ...interface{}) {
	if !isTrue {
		log.Fatalf("FAILED %s %v", what, found)
	}
}

func connect(endpoints []string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second})
	need(err, "connection")
	return client
}

func session(client *clientv3.Client) *concurrency.Session {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(5))
	need(err, "session")
	return session
}

// Ten clients add to a number by reading and writing it, which only works with a lock.
func checkMutex(endpoints []string, prefix string) {
	const clients, additions = 10, 5
	var group sync.WaitGroup
	for number := 0; number < clients; number++ {
		group.Add(1)
		go func() {
			defer group.Done()
			client := connect(endpoints)
			defer client.Close()
			own := session(client)
			defer own.Close()
			mutex := concurrency.NewMutex(own, prefix+"lock")
			for addition := 0; addition < additions; addition++ {
				need(mutex.Lock(ctx), "lock")
				answer, err := client.Get(ctx, prefix+"sum")
				need(err, "get")
				sum := 0
				if len(answer.Kvs) == 1 {
					sum, _ = strconv.Atoi(string(answer.Kvs[0].Value))
				}
				_, err = client.Put(ctx, prefix+"sum", strconv.Itoa(sum+1))
				need(err, "put")
				need(mutex.Unlock(ctx), "unlock")
			}
		}()
	}
	group.Wait()
	client := connect(endpoints)
	defer client.Close()
	answer, err := client.Get(ctx, prefix+"sum")
	need(err, "get")
	must(string(answer.Kvs[0].Value) == strconv.Itoa(clients*additions), "two had the lock:", answer.Kvs)
	fmt.Println("ok mutex")
}

// Clients move amounts between two keys, with the library's software transactional memory. It reads the
// second key as it was when it read the first one.
func checkMemory(endpoints []string, prefix string) {
	const clients, moves = 5, 20
	var group sync.WaitGroup
	for number := 0; number < clients; number++ {
		group.Add(1)
		go func() {
			defer group.Done()
			client := connect(endpoints)
			defer client.Close()
			for move := 0; move < moves; move++ {
				_, err := concurrency.NewSTM(client, func(memory concurrency.STM) error {
					from, _ := strconv.Atoi(memory.Get(prefix + "from"))
					to, _ := strconv.Atoi(memory.Get(prefix + "to"))
					must(from+to == 0, "two keys of different times:", from, to)
					memory.Put(prefix+"from", strconv.Itoa(from-1))
					memory.Put(prefix+"to", strconv.Itoa(to+1))
					return nil
				})
				need(err, "transaction")
			}
		}()
	}
	group.Wait()
	client := connect(endpoints)
	defer client.Close()
	answer, err := client.Get(ctx, prefix+"to")
	need(err, "get")
	must(string(answer.Kvs[0].Value) == strconv.Itoa(clients*moves), "a move is lost:", answer.Kvs)
	fmt.Println("ok memory")
}

// The second candidate follows as soon as the session of the first one ends.
func checkElection(client *clientv3.Client, prefix string) {
	first, second := session(client), session(client)
	leader := concurrency.NewElection(first, prefix+"election")
	need(leader.Campaign(ctx, "first"), "campaign")
	observing, cancel := context.WithCancel(ctx)
	defer cancel()
	leaders := leader.Observe(observing)
	seen := <-leaders
	must(string(seen.Kvs[0].Value) == "first", "observe", seen)
	next := concurrency.NewElection(second, prefix+"election")
	won := make(chan error)
	go func() { won <- next.Campaign(ctx, "second") }()
	select {
	case <-won:
		log.Fatal("FAILED election: two lead")
	case <-time.After(300 * time.Millisecond):
	}
	need(leader.Proclaim(ctx, "still first"), "proclaim")
	seen = <-leaders
	must(string(seen.Kvs[0].Value) == "still first", "observe", seen)
	need(first.Close(), "close")
	need(<-won, "campaign")
	seen = <-leaders
	must(string(seen.Kvs[0].Value) == "second", "observe", seen)
	need(next.Resign(ctx), "resign")
	need(second.Close(), "close")
	fmt.Println("ok election")
}

// As an API server: from a revision, with the previous values, progress on request, and errors for what
// is gone.
func checkWatch(client *clientv3.Client, prefix string) {
	put, err := client.Put(ctx, prefix+"a", "0")
	need(err, "put")
	watching, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	from := put.Header.Revision + 1
	events := client.Watch(watching, prefix, clientv3.WithPrefix(), clientv3.WithRev(from),
		clientv3.WithPrevKV(), clientv3.WithCreatedNotify(), clientv3.WithProgressNotify())
	created := <-events
	must(created.Created && created.Err() == nil, "watch", created)
	for number := 1; number <= 100; number++ {
		put, err = client.Put(ctx, prefix+"a", strconv.Itoa(number))
		need(err, "put")
	}
	for number, revision := 1, int64(0); number <= 100; {
		answer := <-events
		need(answer.Err(), "watch")
		for _, event := range answer.Events {
			is, was := string(event.Kv.Value), string(event.PrevKv.Value)
			must(is == strconv.Itoa(number) && was == strconv.Itoa(number-1), "event", number, event)
			must(event.Kv.ModRevision > revision && event.IsModify(), "revision", event)
			revision = event.Kv.ModRevision
			number++
		}
	}
	// Progress that is asked for at once may still be of an older revision.
	for told := int64(0); told < put.Header.Revision; {
		need(client.RequestProgress(clientv3.WithRequireLeader(ctx)), "progress")
		select {
		case answer := <-events:
			must(answer.IsProgressNotify(), "progress", answer)
			told = answer.Header.Revision
		case <-time.After(10 * time.Second):
			log.Fatal("FAILED watch: no progress")
		}
	}
	cancel()
	for range events {
	}
	_, err = client.Compact(ctx, put.Header.Revision)
	need(err, "compaction")
	// The watch may begin at another member, which hears of it a moment later. So it is with etcd, too.
	var answer clientv3.WatchResponse
	for end := time.Now().Add(10 * time.Second); answer.Err() == nil && time.Now().Before(end); {
		watching, cancel := context.WithCancel(ctx)
		answer = <-client.Watch(watching, prefix+"a", clientv3.WithRev(from))
		cancel()
	}
	isGone := answer.Err() == rpctypes.ErrCompacted && answer.CompactRevision > from
	must(isGone, "watch of what is gone", answer)
	_, err = client.Get(ctx, prefix+"a", clientv3.WithRev(from))
	must(err == rpctypes.ErrCompacted, "get of what is gone", err)
	fmt.Println("ok watch")
}

func checkLease(client *clientv3.Client, prefix string) {
	lease, err := client.Grant(ctx, 3)
	need(err, "grant")
	_, err = client.Put(ctx, prefix+"leased", "1", clientv3.WithLease(lease.ID))
	need(err, "put")
	renewing, cancel := context.WithCancel(ctx)
	renewals, err := client.KeepAlive(renewing, lease.ID)
	need(err, "keep-alive")
	for end := time.Now().Add(2 * time.Duration(lease.TTL) * time.Second); time.Now().Before(end); {
		renewal := <-renewals
		must(renewal != nil && renewal.TTL == lease.TTL, "keep-alive", renewal)
	}
	answer, err := client.Get(ctx, prefix+"leased")
	need(err, "get")
	must(len(answer.Kvs) == 1, "the lease ended although it was renewed")
	deleted := client.Watch(ctx, prefix+"leased", clientv3.WithRev(answer.Header.Revision+1))
	cancel()
	select {
	case change := <-deleted:
		must(change.Events[0].Type == clientv3.EventTypeDelete, "end of the lease", change)
	case <-time.After(time.Duration(lease.TTL+10) * time.Second):
		log.Fatal("FAILED lease: it never ends")
	}
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	must(err == rpctypes.ErrLeaseNotFound, "keep-alive of an old lease", err)
	fmt.Println("ok lease")
}

// One client of a load: it returns how long each request took, and how many failed.
func load(client *clientv3.Client, kind, prefix string, end time.Time) ([]time.Duration, int) {
	var times []time.Duration
	failed := 0
	value := string(bytes.Repeat([]byte("v"), 512))
	revisions := make([]int64, keysOfClient)
	for number := 0; time.Now().Before(end); number++ {
		at := number % keysOfClient
		key := fmt.Sprintf("%-44s%04d", prefix, at)
		var err error
		start := time.Now()
		switch kind {
		case "put":
			_, err = client.Put(ctx, key, value)
		case "get":
			_, err = client.Get(ctx, key)
		case "txn":
			var answer *clientv3.TxnResponse
			txn := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revisions[at]))
			answer, err = txn.Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
			if err == nil {
				must(answer.Succeeded, "txn: another client changed", key)
				revisions[at] = answer.Header.Revision
			}
		default:
			log.Fatalf("no such load: %s", kind)
		}
		if err != nil {
			failed++
		} else {
			times = append(times, time.Since(start))
		}
	}
	return times, failed
}

func loads(endpoints []string, kind, prefix string, clients, seconds, connections int) {
	var lock sync.Mutex
	var group sync.WaitGroup
	var times []time.Duration
	failed := 0
	// All connect first.
	connected := make([]*clientv3.Client, clients)
	for number := range connected {
		if number < connections {
			connected[number] = connect(endpoints)
		} else {
			connected[number] = connected[number%connections]
		}
		_, err := connected[number].Put(ctx, fmt.Sprintf("%-44s%04d", prefix, 0), "")
		need(err, "put")
	}
	end := time.Now().Add(time.Duration(seconds) * time.Second)
	for number, client := range connected {
		group.Add(1)
		go func(number int, client *clientv3.Client) {
			defer group.Done()
			own, missed := load(client, kind, fmt.Sprintf("%s%d/", prefix, number), end)
			lock.Lock()
			defer lock.Unlock()
			times, failed = append(times, own...), failed+missed
		}(number, client)
	}
	group.Wait()
	must(len(times) > 0, "no request was answered")
	sort.Slice(times, func(a, b int) bool { return times[a] < times[b] })
	milliseconds := func(share float64) float64 {
		return float64(times[int(share*float64(len(times)-1))]) / float64(time.Millisecond)
	}
	rate := float64(len(times)) / float64(seconds)
	fmt.Printf("%s: %d clients, %d s, %.1f/s, median %.2f ms, p99 %.2f ms, %d failed\n",
		kind, clients, seconds, rate, milliseconds(0.5), milliseconds(0.99), failed)
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 && len(os.Args) != 5 && len(os.Args) != 6 {
		log.Fatal("usage: etcd_client.go ENDPOINTS check | put|get|txn CLIENTS SECONDS [CONNECTIONS]")
	}
	endpoints := strings.Split(os.Args[1], ",")
	prefix := fmt.Sprintf("/go/%d/", time.Now().UnixNano())
	if len(os.Args) > 3 {
		var numbers []int
		for _, word := range os.Args[3:] {
			number, err := strconv.Atoi(word)
			need(err, word)
			numbers = append(numbers, number)
		}
		connections := numbers[0]
		if len(numbers) == 3 && numbers[2] > 0 {
			connections = numbers[2]
		}
		loads(endpoints, os.Args[2], prefix, numbers[0], numbers[1], connections)
		return
	}
	client := connect(endpoints)
	defer client.Close()
	checkMutex(endpoints, prefix)
	checkMemory(endpoints, prefix)
	checkElection(client, prefix)
	checkWatch(client, prefix)
	checkLease(client, prefix)
}
