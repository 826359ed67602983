// Package delaysearch collects the results of a search among delayed records, for the Go client and the HTTP API.
package delaysearch
