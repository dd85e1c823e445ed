// Sends puts or linearizable gets to etcd over gRPC, in a closed loop, and prints the same JSON as wrk does in load.py.
// Keys and values are those of load.py too. The clients share one connection, as they do in an application.
//
//	etcd-grpc HOST:PORT put|get CLIENTS KEYS SECONDS
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const valueBytes int = 256

// How long the requests that are pending at the end may take.
const gracePeriod time.Duration = 10 * time.Second

type request func(ctx context.Context, key string) error

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: etcd-grpc HOST:PORT put|get CLIENTS KEYS SECONDS")
	}
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	if err != nil {
		log.Fatal(err)
	}
	keys := make([]string, positive(os.Args[4]))
	for number := range keys {
		keys[number] = fmt.Sprintf("key%06d", number)
	}
	send := requestNamed(os.Args[2], etcd)
	start := time.Now()
	end := start.Add(time.Duration(positive(os.Args[5])) * time.Second)
	latencies := run(send, positive(os.Args[3]), keys, end)
	elapsed := time.Since(start)
	sort.Slice(latencies, func(one, other int) bool { return latencies[one] < latencies[other] })
	report := map[string]int64{
		"requests": int64(len(latencies)), "us": elapsed.Microseconds(), "failed": 0,
		"p50": latencies[len(latencies)/2].Microseconds(), "p99": latencies[len(latencies)*99/100].Microseconds(),
	}
	if err := json.NewEncoder(os.Stdout).Encode(report); err != nil {
		log.Fatal(err)
	}
}

func requestNamed(name string, etcd *clientv3.Client) request {
	switch name {
	case "put":
		value := strings.Repeat("v", valueBytes)
		return func(ctx context.Context, key string) error {
			_, err := etcd.Put(ctx, key, value)
			return err
		}
	case "get":
		return func(ctx context.Context, key string) error {
			response, err := etcd.Get(ctx, key)
			if err == nil && len(response.Kvs) == 0 {
				return errors.New(key + " is missing")
			}
			return err
		}
	}
	log.Fatalf("expected put or get, not %q", name)
	return nil
}

// Uses the keys in order, and returns the latency of every request. A failed request ends the program.
func run(send request, clients int, keys []string, end time.Time) []time.Duration {
	ctx, cancel := context.WithDeadline(context.Background(), end.Add(gracePeriod))
	defer cancel()
	var turn int64
	results := make(chan []time.Duration)
	for client := 0; client < clients; client++ {
		go func() {
			var latencies []time.Duration
			for start := time.Now(); start.Before(end); start = time.Now() {
				if err := send(ctx, keys[(atomic.AddInt64(&turn, 1)-1)%int64(len(keys))]); err != nil {
					log.Fatal(err)
				}
				latencies = append(latencies, time.Since(start))
			}
			results <- latencies
		}()
	}
	var all []time.Duration
	for client := 0; client < clients; client++ {
		all = append(all, <-results...)
	}
	return all
}

func positive(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil || number < 1 {
		log.Fatalf("expected a positive number, not %q", text)
	}
	return number
}
