// Package console is a broker's read-only HTTP interface: the web console, its
// JSON API, and the health, metrics and event endpoints. Features add Routes.
package console
