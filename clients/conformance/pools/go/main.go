// The application of ../README.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"lease"
)

type application struct {
	pool
	gates sync.Map
}

func main() {
	user.Store(os.Getenv("PGUSER"))
	app := &application{pool: pools[os.Args[1]]()}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		go app.serve(words[0], words[1:])
	}
}

func (app *application) serve(request string, steps []string) {
	outcome := "done"
	if err := app.perform(context.Background(), steps, nil, nil); err != nil {
		outcome = strings.ReplaceAll(err.Error(), "\n", " ")
	}
	tell("end", request, outcome)
}

func (app *application) perform(ctx context.Context, steps []string, held *lease.Lease, fence fencer) error {
	if len(steps) == 0 {
		return nil
	}
	step, rest := strings.Split(steps[0], ":"), steps[1:]
	switch step[0] {
	case "lease":
		return app.leases.Run(ctx, step[1], seconds(step[2]), func(ctx context.Context, held *lease.Lease) error {
			return app.perform(ctx, rest, held, fence)
		}, lease.Wait(seconds(step[3])))
	case "begin":
		return app.transaction(ctx, func(fence fencer) error { return app.perform(ctx, rest, held, fence) })
	case "fence":
		if err := fence(held); err != nil {
			return err
		}
	case "pause":
		tell("paused", step[1])
		<-app.gate(step[1])
	case "resume":
		close(app.gate(step[1]))
	case "login":
		user.Store(step[1])
		app.evict()
	case "tenant":
		ctx = context.WithValue(ctx, tenantKey{}, step[1])
	case "close":
		app.close()
	default:
		panic(step[0])
	}
	return app.perform(ctx, rest, held, fence)
}

func (app *application) gate(name string) chan struct{} {
	gate, _ := app.gates.LoadOrStore(name, make(chan struct{}))
	return gate.(chan struct{})
}

func tell(words ...string) { fmt.Println(time.Now().Unix(), strings.Join(words, " ")) }

func seconds(number string) time.Duration { return must(time.ParseDuration(number + "s")) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
