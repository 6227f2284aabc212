// The contenders for Go, as bench/clients/README.md describes: the library and plain SQL through pgx, and redsync.
package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"

	"lease"
)

const (
	ttl        = 30 * time.Second
	mainWorker = 4
)

var (
	ctx         = context.Background()
	leases      = must(lease.Open("pgx", ""))
	db          = must(sql.Open("pgx", ""))
	connections [mainWorker + 1]*sql.Conn
	mutexes     = redsync.New(goredis.NewPool(redis.NewClient(must(redis.ParseURL(os.Getenv("REDIS_URL"))))))
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

type contender func(worker int, name string, body func()) bool

func byLibrary(_ int, name string, body func()) bool {
	err := leases.Run(ctx, name, ttl, func(context.Context, *lease.Lease) error {
		body()
		return nil
	})
	return !errors.Is(err, lease.ErrNotAcquired) && must(true, err)
}

func bySQL(worker int, name string, body func()) bool {
	if connections[worker] == nil {
		connections[worker] = must(db.Conn(ctx))
	}
	ask := func(statement string) (answer bool) {
		err := connections[worker].QueryRowContext(ctx, statement, name, strconv.Itoa(worker)).Scan(&answer)
		return must(answer, err)
	}
	if !ask("SELECT lease_try($1, $2, '30 s')") {
		return false
	}
	body()
	return ask("SELECT lease_release($1, $2)")
}

func byRedis(_ int, name string, body func()) bool {
	mutex := mutexes.NewMutex(name, redsync.WithExpiry(ttl))
	err := mutex.TryLock()
	if taken := new(*redsync.ErrTaken); errors.As(err, taken) {
		return false
	}
	must(true, err)
	body()
	return must(mutex.Unlock())
}

func measure(locked contender, isNested bool, workers int, seconds float64) string {
	var calls, granted atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for worker := range workers {
		outer, inner := fmt.Sprint("a", worker), fmt.Sprint("b", worker)
		body := func() {
			if isNested && !locked(worker, inner, func() {}) {
				log.Fatal("the inner lock is not available")
			}
		}
		all.Go(func() {
			for isFirst := true; isFirst || time.Since(began).Seconds() < seconds; isFirst = false {
				if calls.Add(1); locked(worker, outer, body) {
					granted.Add(1)
				}
			}
		})
	}
	all.Wait()
	return fmt.Sprint(calls.Load(), granted.Load(), time.Since(began).Seconds())
}

func hold(count int) {
	held := make(chan bool)
	for i := range count {
		go func() {
			byLibrary(0, fmt.Sprint("held", i), func() {
				held <- true
				select {}
			})
			log.Fatal("a lease is not available")
		}()
		<-held
	}
	debug.FreeOSMemory()
}

func obey(words []string) (answer string) {
	if words[0] == "hold" {
		hold(must(strconv.Atoi(words[1])))
		return "held"
	}
	locked := map[string]contender{"library": byLibrary, "sql": bySQL, "redis": byRedis}[words[1]]
	run := func() {
		answer = measure(locked, words[0] == "nested", must(strconv.Atoi(words[2])), must(strconv.ParseFloat(words[3], 64)))
	}
	if words[0] == "failed" {
		locked(mainWorker, "a0", run)
	} else {
		run()
	}
	return answer
}

func main() {
	debug.FreeOSMemory()
	fmt.Println(os.Getpid(), "library sql redis")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fmt.Println(obey(strings.Fields(input.Text())))
	}
}
