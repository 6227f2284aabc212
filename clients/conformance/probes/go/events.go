package main

import (
	"fmt"
	"os"

	"lease"
)

func eventSettings() []lease.Setting {
	if os.Getenv("PROBE_EVENTS") == "" {
		return nil
	}
	return []lease.Setting{lease.OnEvent(func(event lease.Event) {
		fmt.Fprintln(os.Stderr, "event", event.Kind, event.Name, event.Token, event.Latency.Seconds())
	})}
}
