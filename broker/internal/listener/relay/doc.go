// Package relay sends native requests on behalf of an HTTP caller, to this broker or
// over the peer listener to another one.
//
// Only the caller's name and address travel, and the roles of its token. The receiving broker
// looks the user up and applies its own ACLs, quotas and audit rules, as for a direct connection.
// So no password or token is kept, and a login by certificate works too.
package relay
