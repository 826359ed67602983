package security

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// ClientLimits lists the limits of client quotas. The last two are stored for Kafka's
// tools, and have no effect.
var ClientLimits = []string{wire.ProduceRate, wire.FetchRate, "controller_mutation_rate", "request_percentage"}

const (
	maxClientQuotas       = 20_000 // so that a listing fits one response
	maxClientQuotaChanges = 16     // in one request, whose audit records must fit one item
)

// SetClientQuotas sets or removes client quotas.
func (s *Service) SetClientQuotas(who *admission.Caller, req *wire.SetClientQuotasRequest, reply func(wire.Message, error)) {
	done := func(err error) { reply(&wire.SetClientQuotasResponse{}, err) }
	s.withCurrent(done, func(image *coord.Image) {
		err := checkClientQuotas(image, req.Quotas)
		if err != nil || req.ValidateOnly || len(req.Quotas) == 0 {
			done(err)
			return
		}
		var records []wire.AuditRecord
		cmd := coord.Put{Request: req.Request}
		for _, q := range req.Quotas {
			cmd.Ops = append(cmd.Ops, admission.ClientQuotaOp(q))
			records = append(records, clientQuotaRecord(q))
		}
		s.Publish(s.Trail.Wrap(who, cmd, records...), done)
	})
}

func clientQuotaRecord(q wire.ClientQuota) wire.AuditRecord {
	detail := fmt.Sprintf("user=%q %s=%.17g", q.User, q.Limit, q.Value)
	return wire.AuditRecord{Action: "quota.set", ResourceType: "client", Resource: q.Client, Detail: detail}
}

var errTooManyClientQuotas = wire.Errorf(wire.CodeTooLarge, "a cluster holds at most %d client quotas", maxClientQuotas)

func checkClientQuotas(image *coord.Image, quotas []wire.ClientQuota) error {
	if len(quotas) > maxClientQuotaChanges {
		return invalid("one request sets at most %d client quotas", maxClientQuotaChanges)
	}
	count := image.TableLen(admission.ClientQuotaTable)
	for _, q := range quotas {
		if err := checkClientQuota(q); err != nil {
			return err
		}
		op := admission.ClientQuotaOp(q)
		if _, exists := image.Get(op.Table, op.Key); exists || op.Delete {
			continue
		}
		if count++; count > maxClientQuotas {
			return errTooManyClientQuotas
		}
	}
	return nil
}

func checkClientQuota(q wire.ClientQuota) error {
	switch {
	case q.User == "" && q.Client == "":
		return invalid("a client quota names a user, a client or both")
	case len(q.Client) > admission.MaxClientName:
		return invalid("the name of a client has at most %d bytes", admission.MaxClientName)
	case !slices.Contains(ClientLimits, q.Limit):
		return invalid("unknown limit %.40q; expected one of %s", q.Limit, strings.Join(ClientLimits, ", "))
	case q.Value < 0 || math.IsNaN(q.Value) || math.IsInf(q.Value, 0):
		return invalid("%s must be a positive number, not %v", q.Limit, q.Value)
	case (q.Limit == wire.ProduceRate || q.Limit == wire.FetchRate) && q.Value != math.Trunc(q.Value):
		return invalid("%s must be a whole number, not %v", q.Limit, q.Value)
	case q.User == "" || q.User == wire.Wildcard:
		return nil
	}
	return wire.CheckPrincipal(q.User)
}
