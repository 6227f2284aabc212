package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"lease"
)

var fenced sync.Map // the transactions that the order "fence" has left open, by ID

// many runs jobs in one process, by the orders of the input.
func many() {
	var settings []lease.Setting
	if os.Getenv("PROBE_EVENTS") != "" {
		settings = append(settings, lease.OnEvent(func(event lease.Event) {
			fmt.Fprintln(os.Stderr, "event", event.Kind, event.Name, event.Token, event.Latency.Seconds())
		}))
	}
	for variable, setting := range map[string]func(int) lease.Setting{"PROBE_CONNECTIONS": lease.Connections, "PROBE_WAITS": lease.Waits} {
		if number := os.Getenv(variable); number != "" {
			settings = append(settings, setting(must(strconv.Atoi(number))))
		}
	}
	var borrow func() (giveBack func(), err error)
	if size := os.Getenv("PROBE_POOL"); size != "" {
		borrow = openWithPool(must(strconv.Atoi(size)), settings)
	} else {
		leases = must(lease.OpenWith(driver, "", settings...))
	}
	exitOnSIGTERM()
	tell("ready")
	calls := map[string]func(context.Context, string, []string, []string, <-chan string){"run": runJob, "schedule": scheduleJob}
	jobs, cancels := make(map[string]chan string), make(map[string]func())
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch words := strings.Fields(input.Text()); words[0] {
		case "run", "schedule":
			ctx, cancel := context.WithCancel(context.Background())
			jobs[words[1]], cancels[words[1]] = make(chan string, 1000), cancel
			go calls[words[0]](ctx, words[1], strings.Split(words[2], ","), words[3:], jobs[words[1]])
		case "acquire":
			go acquire(words[1], words[2], seconds(strings.TrimPrefix(words[3], "wait=")))
		case "borrow":
			jobs[words[1]] = make(chan string, 1)
			go keepConnection(words[1], borrow, jobs[words[1]])
		case "release_all":
			go releaseAll(words[1])
		case "cancel":
			cancels[words[1]]()
		case "commit":
			tx, _ := fenced.Load(words[1])
			if err := tx.(*sql.Tx).Commit(); err != nil {
				panic(err)
			}
		case "close":
			go shutDown()
		default:
			jobs[words[1]] <- words[0]
		}
	}
}

func acquire(id, name string, wait time.Duration) {
	l, err := leases.Acquire(context.Background(), name, ttl, lease.Wait(wait))
	if err == nil {
		err = l.Release()
	}
	result := outcome(err)
	if end, isRecovering := lease.RecoveryEnd(err); isRecovering && result == "busy" {
		result = fmt.Sprintf("recovering %.3f", float64(end.UnixMilli())/1000)
	}
	tell("end " + id + " " + result)
}

func keepConnection(id string, borrow func() (func(), error), orders <-chan string) {
	giveBack, err := borrow()
	if err == nil {
		tell("held " + id)
		<-orders
		giveBack()
	}
	tell("end " + id + " " + outcome(err))
}

func releaseAll(owner string) {
	_, err := leases.ReleaseAll(context.Background(), owner)
	tell("end " + owner + " " + outcome(err))
}

func shutDown() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = leases.Shutdown(ctx) // a work may still wait for its orders
	tell("closed")
}

func exitOnSIGTERM() {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	go func() {
		<-terminated
		shutDown()
		os.Exit(0)
	}()
}

// parseOptions returns the TTL and the options of a command.
func parseOptions(names, settings []string) (time.Duration, []lease.Option) {
	durations := map[string]func(time.Duration) lease.Option{
		"wait": lease.Wait, "keep": lease.Keep, "once_per": lease.OncePer, "start": lease.Start, "retry_after": lease.RetryAfter, "within": lease.Within,
	}
	ttl, options := ttl, []lease.Option{lease.Also(names[1:]...)}
	for _, setting := range settings {
		switch name, value, _ := strings.Cut(setting, "="); name {
		case "ttl":
			ttl = seconds(value)
		case "zone":
			options = append(options, lease.Zone(value))
		case "once":
			options = append(options, lease.Once(value))
		case "attempts":
			options = append(options, lease.Attempts(must(strconv.Atoi(value))))
		default:
			options = append(options, durations[name](seconds(value)))
		}
	}
	return ttl, options
}

func runJob(ctx context.Context, id string, names, settings []string, orders <-chan string) {
	ttl, options := parseOptions(names, settings)
	tell("end " + id + " " + outcome(leases.Run(ctx, names[0], ttl, func(ctx context.Context, l *lease.Lease) error {
		return serve(ctx, id, l, orders, nil)
	}, options...)))
}

func scheduleJob(ctx context.Context, id string, names, settings []string, orders <-chan string) {
	ttl, options := parseOptions(names, settings)
	err := leases.Schedule(ctx, names[0], ttl, func(ctx context.Context, l *lease.Lease) error {
		return serve(ctx, id, l, orders, ctx.Done())
	}, options...)
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	tell("end " + id + " " + outcome(err))
}

// serve is a job that obeys its orders. It fails when interrupted is closed.
func serve(ctx context.Context, id string, l *lease.Lease, orders <-chan string, interrupted <-chan struct{}) error {
	tellLoss := sync.OnceFunc(func() { tell("told " + id) })
	stop := context.AfterFunc(ctx, tellLoss)
	defer stop()
	held := "held " + id + " " + tokens(l)
	if l.RunAttempt > 0 {
		held += fmt.Sprint(" ", l.RunKey, " ", l.RunAttempt)
	}
	tell(held)
	for {
		select {
		case <-interrupted:
			tellLoss()
			return ctx.Err()
		case order := <-orders:
			switch order {
			case "return":
				return nil
			case "release": // A release ends the context, too.
				stop()
				interrupted = nil
			}
			if err := obey(ctx, id, l, order); err != nil {
				return err
			}
			tell("did " + id)
		}
	}
}

// The application's own connections need these settings behind a pooler, as the manual says.
var unprepared = map[string]string{"pgx": "default_query_exec_mode=exec", "postgres": "binary_parameters=yes"}

func obey(ctx context.Context, id string, l *lease.Lease, order string) (err error) {
	db := must(sql.Open(driver, unprepared[driver]))
	defer db.Close()
	switch order {
	case "check":
		if ctx.Err() == nil {
			tell("passed " + id)
		}
	case "fail":
		err = errOwn
	case "release":
		err = l.Release()
	case "finish":
		tx := must(db.Begin())
		defer tx.Rollback()
		must(tx.Exec("INSERT INTO written VALUES ($1)", l.Token))
		err = l.Finish(ctx, tx)
		if err == nil {
			err = tx.Commit()
		}
	case "fence":
		tx := must(must(sql.Open(driver, "")).Begin())
		fenced.Store(id, tx)
		if l.RunAttempt > 0 {
			return l.Finish(ctx, tx)
		}
		err = l.Fence(ctx, tx)
	case "await":
		err = leases.Run(ctx, "inner", ttl, func(context.Context, *lease.Lease) error { return nil }, lease.Wait(time.Minute))
	case "hand_over":
		_, err = l.HandOver(ctx, db, "")
	case "note":
		outcome(l.SetNote(ctx, db, "note"))
	case "nest":
		err = leases.Run(ctx, l.Name, ttl, func(context.Context, *lease.Lease) error { return errOwn }, lease.Wait(time.Second))
		if errors.Is(err, lease.ErrNotAcquired) {
			err = nil
		}
	default:
		panic("unknown order " + order)
	}
	return err
}
