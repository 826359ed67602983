// Package auth establishes who is behind a connection: by SCRAM, by PLAIN over
// TLS, by a client certificate, or by HTTP basic authentication.
//
// Unknown users fail at the same step and after the same work as wrong
// passwords. A connection's principal never changes, and the connection is
// closed when its user is deleted or gets a new password.
package auth
