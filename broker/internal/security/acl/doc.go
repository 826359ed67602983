// Package acl validates, stores and evaluates access control lists.
package acl
