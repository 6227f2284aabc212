package main

import "lease"

// This file replaces events.go for version 1.2, which has no events.
func eventSettings() []lease.Setting { return nil }
