package wire

import "math"

// The limits of a ClientQuota, in bytes per second on each broker. The names are Kafka's.
const (
	ProduceRate = "producer_byte_rate"
	FetchRate   = "consumer_byte_rate"
)

// A ClientQuota is one limit for the clients with a user, a name, or both. Wildcard gives
// each user or name an allowance of its own, and with an empty field they all share one.
// Only the most specific quota applies to a client; the user counts for more than the name.
type ClientQuota struct {
	User, Client string
	Limit        string
	Value        float64 // 0 removes the limit
}

func (q *ClientQuota) check(r *Reader) {
	if math.IsNaN(q.Value) {
		r.Failf("a quota that is not a number")
	}
}

// SetClientQuotasRequest sets all of its quotas or none.
//
//wire:api 71
type SetClientQuotasRequest struct {
	Request      UUID // a repeat with the same id is answered as the first
	Quotas       []ClientQuota
	ValidateOnly bool
}

// SetClientQuotasResponse says that the live brokers apply the quotas.
type SetClientQuotasResponse struct{}
