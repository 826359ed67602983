package security

import (
	"cmp"
	"fmt"
	"math"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// ListQuotas lists the quotas set at run time.
func (s *Service) ListQuotas(_ *admission.Caller, _ *wire.ListQuotasRequest, reply func(wire.Message, error)) {
	s.answer(reply, func(image *coord.Image) (wire.Message, error) {
		resp := &wire.ListQuotasResponse{Clients: admission.ClientQuotas(image)}
		for item := range image.Items(admission.QuotaTable, "") {
			resp.Quotas = append(resp.Quotas, admission.DecodeQuota(item))
		}
		return resp, nil
	})
}

// SetQuota changes a quota, and deletes it if no limit remains.
func (s *Service) SetQuota(who *admission.Caller, req *wire.SetQuotaRequest, reply func(wire.Message, error)) {
	done := func(err error) { reply(&wire.SetQuotaResponse{}, retryConflict(err)) }
	s.withCurrent(done, func(image *coord.Image) {
		if image.Applied(req.Request) {
			done(nil)
			return
		}
		q, op, err := quotaOp(image, req.Quota)
		if err != nil {
			done(err)
			return
		}
		s.Publish(s.Trail.Wrap(who, coord.Put{Request: req.Request, Ops: []coord.Op{op}}, quotaRecord(q)), done)
	})
}

func quotaRecord(q wire.Quota) wire.AuditRecord {
	r := wire.AuditRecord{
		Action: "quota.set", ResourceType: string(q.Scope), Resource: q.Name,
		Detail: fmt.Sprintf("bytes=%d requests=%d connections=%d partitions=%d", q.Bytes, q.Requests, q.Connections, q.Partitions),
	}
	if q.Scope == wire.QuotaTenant {
		r.Detail += fmt.Sprintf(" stored-bytes=%d", q.StoredBytes)
	}
	return r
}

// quotaOp validates a change, and returns the resulting quota and its write.
func quotaOp(image *coord.Image, change wire.Quota) (q wire.Quota, op coord.Op, err error) {
	key := admission.QuotaKey(change.Scope, change.Name)
	item, exists := image.Get(admission.QuotaTable, key)
	q = merge(admission.DecodeQuota(item), change)
	if err = checkQuota(q); err == nil && !exists {
		err = checkCapacity(image, admission.QuotaTable, 1)
	}
	op = coord.Op{Table: admission.QuotaTable, Key: key, Expect: cmp.Or(item.Version, coord.Absent), Value: admission.EncodeQuota(q)}
	op.Delete = q == wire.Quota{Scope: q.Scope, Name: q.Name}
	return q, op, err
}

func merge(old, q wire.Quota) wire.Quota {
	keep := func(limit *int64, old int64) {
		if *limit == wire.KeepQuota {
			*limit = old
		}
	}
	keep(&q.Bytes, old.Bytes)
	keep(&q.Requests, old.Requests)
	keep(&q.Connections, old.Connections)
	keep(&q.Partitions, old.Partitions)
	switch q.StoredBytes {
	case 0, wire.KeepQuota:
		q.StoredBytes = old.StoredBytes
	case wire.RemoveQuota:
		q.StoredBytes = 0
	}
	return q
}

func checkQuota(q wire.Quota) error {
	switch {
	case min(q.Bytes, q.Requests, q.Connections, q.Partitions) < 0 || q.Bytes > 1<<50 || q.Requests > math.MaxInt32:
		return invalid("quotas must not be negative, above 1PiB or above %d requests a second", math.MaxInt32)
	case q.StoredBytes < 0 || q.StoredBytes > 1<<53:
		return invalid("a quota of stored bytes must not be negative or above 8PiB")
	case q.StoredBytes > 0 && q.Scope != wire.QuotaTenant:
		return invalid("only a tenant has a quota of stored bytes; a topic has retention.bytes")
	case q.Scope == wire.QuotaTenant:
		return checkTenant(q.Name)
	case q.Scope == wire.QuotaUser:
		return wire.CheckPrincipal(q.Name)
	case q.Scope != wire.QuotaTopic:
		return invalid("unknown quota scope %.40q; expected tenant, user or topic", q.Scope)
	case !wire.ValidName(q.Name):
		return wire.Errorf(wire.CodeInvalidName, "%.80q is not a topic name", q.Name)
	case q.Connections > 0:
		return invalid("connection quotas apply to tenants and users, not topics")
	}
	return nil
}
