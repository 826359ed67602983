// Package security enforces a cluster's ACLs on callers and on metadata
// commands, and administers its users, ACLs and quotas.
package security
