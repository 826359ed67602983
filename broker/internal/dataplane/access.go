package dataplane

import (
	"cmp"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// Rights gives what a client needs on a topic for each of the plane's operations, and in
// Transact on the transactional id of a produce request. The table of operations sets it.
type Rights struct{ Produce, Transact, Fetch, ListOffsets, Trim wire.Op }

// ResolveFor is Authorize for an access that takes place now; see CheckAudit.
func (d *Plane) ResolveFor(who *admission.Caller, op wire.Op, image *coord.Image, id wire.PartitionID) (*coord.Topic, error) {
	t, err := d.Authorize(who, op, image, id)
	if err = cmp.Or(err, d.CheckAudit(who, op, t)); err != nil {
		return nil, err
	}
	return t, nil
}

// Authorize returns the topic of a partition on which the caller may perform op.
// Internal topics are only for the broker itself.
func (d *Plane) Authorize(who *admission.Caller, op wire.Op, image *coord.Image, id wire.PartitionID) (*coord.Topic, error) {
	t, err := d.Resolve(image, id)
	if err != nil {
		return nil, err
	}
	if who != nil && t.Internal() {
		return nil, wire.Errorf(wire.CodeDenied, "clients cannot access the internal topic %s", t.Name)
	}
	if err := who.Authorize(op, wire.ResourceTopic, t.Name); err != nil {
		return nil, err
	}
	if t.Config.Mirror == coord.MirrorRestoring {
		return nil, wire.Errorf(wire.CodeOffline, "topic %s is being restored; see `teralog backup status`", t.Name)
	}
	if t.Config.Mirror == coord.MirrorSealed && op != wire.OpDescribe && strings.HasPrefix(t.Name, backupapi.AuditPrefix) {
		if err := who.Authorize(wire.OpRead, wire.ResourceCluster, ""); err != nil { // as for the cluster's own trail
			return nil, err
		}
	}
	return t, nil
}

// A topicRun holds what a request has looked up for a topic, so that its consecutive partitions
// share one check of the rights and one search for the quota. The zero value has no topic.
type topicRun struct {
	topic *coord.Topic // for which the caller is authorized
	quota *admission.Quota
	audit error // the result of CheckAudit
}

// enter makes the topic of a partition that of the run, or returns the error of Authorize.
// The calls for one run have the same other arguments.
func (r *topicRun) enter(d *Plane, who *admission.Caller, op wire.Op, image *coord.Image, id wire.PartitionID) error {
	if t := r.topic; t != nil && t.ID == id.Topic && uint(id.Partition) < uint(len(t.Partitions)) {
		return nil
	}
	t, err := d.Authorize(who, op, image, id)
	if *r = (topicRun{}); err == nil {
		*r = topicRun{t, d.Admission.TopicQuota(who, t), d.CheckAudit(who, op, t)}
	}
	return err
}
