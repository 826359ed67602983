// Package access says which permission each request needs, what of its response
// a caller may see, and how a change appears in the audit trail.
//
// requests.go covers the native protocol, routes.go HTTP, and commands.go the
// metadata commands of every listener. Whatever has no rule is denied.
package access
