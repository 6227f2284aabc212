// The program of bench/clients/README.md for Go. The Redis lock is redsync over go-redis.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"

	"lease"
)

const (
	ttl          = 30 * time.Second
	requestWait  = 10 * time.Second
	longestSleep = 20 * time.Millisecond
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// A contender calls body under the lock, or ends the process.
type contender func(worker int, name string, wait time.Duration, body func())

func byLibrary(int) contender {
	leases := must(lease.Open("pgx", ""))
	return func(_ int, name string, wait time.Duration, body func()) {
		var options []lease.Option
		if wait > 0 {
			options = append(options, lease.Wait(wait))
		}
		check(leases.Run(ctx, name, ttl, func(context.Context, *lease.Lease) error {
			body()
			return nil
		}, options...))
	}
}

func byRedis(workers int) contender {
	options := must(redis.ParseURL(os.Getenv("REDIS_URL")))
	options.PoolSize = workers
	mutexes := redsync.New(goredis.NewPool(redis.NewClient(options)))
	return func(_ int, name string, wait time.Duration, body func()) {
		tries := 1
		if wait > 0 {
			tries = math.MaxInt
		}
		mutex := mutexes.NewMutex(name, redsync.WithExpiry(ttl), redsync.WithTries(tries))
		check(mutex.Lock())
		body()
		must(mutex.Unlock())
	}
}

func byShedLock(workers int) contender {
	connections := make([]*pgx.Conn, workers)
	for i := range connections {
		connections[i] = must(pgx.Connect(ctx, ""))
	}
	return func(worker int, name string, _ time.Duration, body func()) {
		change := func(statement string) {
			if must(connections[worker].Exec(ctx, statement, name, "worker "+strconv.Itoa(worker))).RowsAffected() != 1 {
				log.Fatal("a call got no lock")
			}
		}
		change(`UPDATE shedlock SET lock_until = clock_timestamp() + '30 s', locked_at = clock_timestamp(), locked_by = $2
			WHERE name = $1 AND lock_until <= clock_timestamp()`)
		body()
		change("UPDATE shedlock SET lock_until = clock_timestamp() WHERE name = $1 AND locked_by = $2")
	}
}

var orders atomic.Int64

func measure(locked contender, names string, workers int, seconds float64) string {
	var calls atomic.Int64
	var longest time.Duration
	var mutex sync.Mutex
	var all sync.WaitGroup
	began, order := time.Now(), fmt.Sprint("order ", os.Getpid(), " ")
	for worker := range workers {
		known := fmt.Sprint("job ", worker)
		call := map[string]func(){
			"known": func() { locked(worker, known, 0, func() {}) },
			"new":   func() { locked(worker, order+strconv.FormatInt(orders.Add(1), 10), 0, func() {}) },
			"queue": func() {
				called := time.Now()
				locked(worker, "turn", lease.Forever, func() {
					mutex.Lock()
					longest = max(longest, time.Since(called))
					mutex.Unlock()
					time.Sleep(time.Millisecond)
				})
			},
		}[names]
		all.Go(func() {
			for ; time.Since(began).Seconds() < seconds; calls.Add(1) {
				call()
			}
		})
	}
	all.Wait()
	return fmt.Sprintf("%d %f %f", calls.Load(), time.Since(began).Seconds(), longest.Seconds())
}

func sleepAtRandom() time.Duration {
	began := time.Now()
	time.Sleep(rand.N(longestSleep))
	return time.Since(began)
}

func measureRequests(locked contender, workers int, seconds float64) string {
	var times []string
	var sum float64
	var mutex sync.Mutex
	var all sync.WaitGroup
	began := time.Now()
	for worker := range workers {
		name := fmt.Sprint("job ", worker)
		all.Go(func() {
			for time.Since(began).Seconds() < seconds {
				sleepAtRandom()
				var slept time.Duration
				called := time.Now()
				locked(worker, name, requestWait, func() { slept = sleepAtRandom() })
				added := (time.Since(called) - slept).Seconds()
				mutex.Lock()
				times, sum = append(times, fmt.Sprintf("%f", added)), sum+added
				mutex.Unlock()
			}
		})
	}
	all.Wait()
	return fmt.Sprintf("%d %f %s", len(times), sum, strings.Join(times, " "))
}

func hold(locked contender, count int) string {
	held := make(chan bool)
	for i := range count {
		go locked(0, fmt.Sprint("held", i), 0, func() {
			held <- true
			select {}
		})
		<-held
	}
	debug.FreeOSMemory()
	return "held"
}

func main() {
	workers := must(strconv.Atoi(os.Args[2]))
	locked := map[string]func(int) contender{"library": byLibrary, "redis": byRedis, "shedlock": byShedLock}[os.Args[1]](workers)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch order, amount, _ := strings.Cut(input.Text(), " "); order {
		case "hold":
			fmt.Println(hold(locked, must(strconv.Atoi(amount))))
		case "request":
			fmt.Println(measureRequests(locked, workers, must(strconv.ParseFloat(amount, 64))))
		default:
			fmt.Println(measure(locked, order, workers, must(strconv.ParseFloat(amount, 64))))
		}
	}
}
