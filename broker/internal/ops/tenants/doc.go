// Package tenants measures what each tenant stores, and enforces its quota of stored bytes.
//
// A topic belongs to the tenant of its owner. A partition counts with its leader's local size
// times its replicas, so the figure does not depend on which brokers are up.
//
// While a tenant has a quota, every broker asks the others in rounds for the sizes that have changed,
// and then admits a share of what is left. No broker is in charge, and nothing is stored.
//
//   - A part that no broker reports keeps its last size. A broker that has none asks the others for theirs.
//   - A live broker that does not respond is assumed to have grown as much as the rest together.
//   - The partition or delay shard applies a refusal, after it has ruled out a retry.
package tenants
