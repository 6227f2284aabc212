package main

// This file replaces fallback.go for version 1.2, whose page passes these pools so.
var (
	openAsExample    = openWithPoolConnector
	openWithFallback = openDB
)
