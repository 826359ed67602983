// Package certs loads, checks and reloads a broker's TLS certificates and its
// other secret files.
package certs
