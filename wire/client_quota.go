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

func (*ClientQuota) least() int { return 11 }

func (q *ClientQuota) append(dst []byte) []byte {
	return Append64(AppendString(AppendString(AppendString(dst, q.User), q.Client), q.Limit), math.Float64bits(q.Value))
}

func (q *ClientQuota) decode(r *Reader) {
	if *q = (ClientQuota{r.String(), r.String(), r.String(), math.Float64frombits(r.U64())}); math.IsNaN(q.Value) {
		r.Failf("a quota that is not a number")
	}
}

// SetClientQuotasRequest sets all of its quotas or none.
type SetClientQuotasRequest struct {
	Request      UUID // a repeat with the same id is answered as the first
	Quotas       []ClientQuota
	ValidateOnly bool
}

// SetClientQuotasResponse says that the live brokers apply the quotas.
type SetClientQuotasResponse struct{}

func (*SetClientQuotasRequest) API() API  { return APISetClientQuotas }
func (*SetClientQuotasResponse) API() API { return APISetClientQuotas }

func (m *SetClientQuotasRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBool(appendSlice(append(dst, m.Request[:]...), m.Quotas), m.ValidateOnly)
}

func (m *SetClientQuotasRequest) Decode(r *Reader, _ Version) {
	*m = SetClientQuotasRequest{r.UUID(), readSlice(r, m.Quotas), r.Bool()}
}

func (*SetClientQuotasResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (*SetClientQuotasResponse) Decode(*Reader, Version)               {}
