// Package access copies users, ACLs, quotas and group settings from a mirror's source, and reports
// how logins and rights differ between the two clusters.
//
// Allowances are narrowed to what the mirror copies, and denials stay whole. A mirror changes only the
// entries that it has copied, which it knows by their receipts. From Kafka it copies only ACLs.
package access
