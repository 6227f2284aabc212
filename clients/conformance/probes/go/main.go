// Takes one lease with the library and works, as clients/conformance/README.md describes.
// PROBE_DRIVER=postgres selects lib/pq.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"

	"lease"
)

const step = 5 * time.Millisecond

var (
	driver = "pgx"
	leases *lease.Leases
	ttl    time.Duration
	errOwn = errors.New("the work failed")
	steps  = make(chan bool) // a value for each line of the input, closed at its end
)

func tell(words string) {
	now := time.Now().UnixMicro()
	fmt.Printf("%d.%06d %s\n", now/1e6, now%1e6, words)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func seconds(text string) time.Duration {
	if text == "forever" {
		return lease.Forever
	}
	return time.Duration(must(strconv.ParseFloat(text, 64)) * float64(time.Second))
}

func readSteps() {
	for {
		read, err := os.Stdin.Read(make([]byte, 1))
		if err != nil || read == 0 {
			close(steps)
			return
		}
		steps <- true
	}
}

// goesOn takes the time of a step. It returns false at the end of the input.
func goesOn() bool {
	select {
	case _, isOpen := <-steps:
		return isOpen
	case <-time.After(step):
		return true
	}
}

func work(ctx context.Context, _ *lease.Lease) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		tell("tick")
		if !goesOn() {
			return nil
		}
	}
}

func blind(context.Context, *lease.Lease) error {
	for goesOn() {
	}
	return nil
}

func block(ctx context.Context, l *lease.Lease) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	tell("tick")
	time.Sleep(ttl)
	return work(ctx, l)
}

func slow(ctx context.Context, l *lease.Lease) error {
	err := work(ctx, l)
	for err != nil && goesOn() {
		tell("late")
	}
	return err
}

func fail(ctx context.Context, l *lease.Lease) error {
	_ = work(ctx, l)
	return errOwn
}

func fence(ctx context.Context, l *lease.Lease) error {
	db := must(sql.Open(driver, ""))
	isTold, isOver := make(chan bool), make(chan bool)
	defer close(isOver)
	go func() {
		select {
		case <-ctx.Done():
			tell("told")
			close(isTold)
		case <-isOver:
		}
	}()
	for range steps {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if err := l.Fence(ctx, tx); err != nil {
			select {
			case <-isTold:
			case <-time.After(time.Second):
			}
			return err
		}
		for _, token := range l.Tokens {
			must(tx.ExecContext(ctx, "INSERT INTO written VALUES ($1)", token))
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		tell("wrote")
	}
	return nil
}

func note(ctx context.Context, l *lease.Lease) error {
	db := must(sql.Open(driver, ""))
	for range steps {
		if err := l.SetNote(ctx, db, os.Getenv("PROBE_NOTE")); err != nil {
			return err
		}
		tell("noted")
	}
	return nil
}

// Fence takes a transaction, so one that has ended is the nearest to autocommit.
func autocommit(ctx context.Context, l *lease.Lease) error {
	tx := must(must(sql.Open(driver, "")).BeginTx(ctx, nil))
	if err := tx.Commit(); err != nil {
		return err
	}
	if err := l.Fence(ctx, tx); err != nil {
		tell("refused")
	}
	return work(ctx, l)
}

func query(ctx context.Context, _ *lease.Lease) error {
	_, err := must(sql.Open(driver, "")).ExecContext(ctx, "SELECT pg_sleep(20)")
	tell("ended")
	if err == nil {
		return errors.New("the statement was not cancelled")
	}
	return nil
}

func twice(ctx context.Context, l *lease.Lease) error {
	for _, each := range []*lease.Leases{leases, must(lease.Open(driver, ""))} {
		err := each.Run(ctx, l.Name, ttl, func(context.Context, *lease.Lease) error {
			tell("second held")
			return nil
		})
		if errors.Is(err, lease.ErrNotAcquired) {
			tell("second busy")
		}
	}
	return work(ctx, l)
}

// outcome tells how the call of the library ended.
func outcome(err error) string {
	var refusal interface{ SQLState() string }
	switch {
	case err == nil:
		return "done"
	case errors.Is(err, lease.ErrLost):
		fmt.Fprintln(os.Stderr, err)
		return "lost"
	case errors.Is(err, lease.ErrNotAcquired), errors.Is(err, context.Canceled):
		return "busy"
	case err == errOwn:
		return "own"
	}
	fmt.Fprintln(os.Stderr, err)
	if errors.As(err, &refusal) {
		return "error " + refusal.SQLState()
	}
	return "error"
}

func tokens(l *lease.Lease) string {
	all := make([]string, len(l.Names))
	for i, name := range l.Names {
		all[i] = strconv.FormatInt(l.Tokens[name], 10)
	}
	return strings.Join(all, ",")
}

func printNumbers() {
	numbers := "numbers"
	for _, each := range lease.Numbers(ttl) {
		numbers += " " + strconv.FormatInt(each.Microseconds(), 10)
	}
	tell(numbers)
}

func main() {
	works := map[string]func(context.Context, *lease.Lease) error{
		"work": work, "blind": blind, "block": block, "slow": slow, "fail": fail, "fence": fence,
		"note": note, "autocommit": autocommit, "query": query, "twice": twice,
	}
	mode, names := os.Args[1], strings.Split(os.Args[2], ",")
	ttl = seconds(os.Args[3])
	if mode == "numbers" {
		printNumbers()
		return
	}
	if other := os.Getenv("PROBE_DRIVER"); other != "" {
		driver = other
	}
	if mode == "many" {
		many()
		return
	}
	leases = must(lease.Open(driver, ""))
	defer leases.Close()
	options := []lease.Option{lease.Also(names[1:]...)}
	if keep := os.Getenv("PROBE_KEEP"); keep != "" {
		options = append(options, lease.Keep(seconds(keep)))
	}
	ctx, giveUp := context.WithCancel(context.Background())
	defer giveUp()
	isHeld := make(chan bool)
	go readSteps()
	if len(os.Args) > 4 {
		options = append(options, lease.Wait(seconds(os.Args[4])))
		go func() { // the end of the input ends the wait, but not the work
			select {
			case <-steps:
				giveUp()
			case <-isHeld:
			}
		}()
	}
	tell(outcome(leases.Run(ctx, names[0], ttl, func(ctx context.Context, l *lease.Lease) error {
		close(isHeld)
		tell("held " + tokens(l))
		return works[mode](ctx, l)
	}, options...)))
}
