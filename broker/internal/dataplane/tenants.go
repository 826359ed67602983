package dataplane

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Tenants limits what the topics of a tenant store. Its methods must not block.
type Tenants interface {
	// Limits reports whether Admit may refuse a batch for t.
	Limits(t *coord.Topic) bool
	// Admit counts a client's batch, or returns why it must wait. scheduled says that its records
	// are delayed, and retries that the client will learn of a refusal.
	Admit(t *coord.Topic, b wire.Batch, scheduled, retries bool) error
}

// CheckTenant calls Tenants.Admit, if the plane has that.
func (d *Plane) CheckTenant(t *coord.Topic, b wire.Batch, scheduled, retries bool) error {
	if d.Tenants == nil {
		return nil
	}
	return d.Tenants.Admit(t, b, scheduled, retries)
}

// LimitsStored reports whether a backlog or a tenant's quota may hold up the producers of t.
func (d *Plane) LimitsStored(t *coord.Topic) bool {
	return t.Config.BacklogBytes > 0 || d.Tenants != nil && d.Tenants.Limits(t)
}
