// Package auth establishes who is behind a connection: by SCRAM, by PLAIN over
// TLS, by a client certificate, by a token of the identity provider, or over HTTP by
// basic authentication or a browser's session. A listener's Policy can narrow
// these, or admit PLAIN without TLS and clients without a login.
//
// Unknown users fail at the same step and after the same work as wrong
// passwords. A connection's principal never changes, and the connection is
// closed when its user is deleted or gets a new password, or when its token
// expires (but see Conn.Spare). Neither a token nor a client without a login is ever a superuser.
package auth
