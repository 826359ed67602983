// Package console is a broker's HTTP server: the web console, the JSON that it reads,
// and the health, metrics and event endpoints. Features add Routes. Those that change
// something are in package actions, and pass the checks of guard.go first.
package console
