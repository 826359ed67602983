// Package internaltopic reads and appends to the topics that brokers keep for
// themselves: the coordinators' logs and the audit trail. Every batch that it returns has
// passed its checksum, and every append is fenced by a leader epoch.
package internaltopic
