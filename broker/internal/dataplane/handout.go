package dataplane

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The broker reads the records of a share group itself. AdmitRead and NoteRead apply the
// rules of a fetch to those that it then hands to a client.

// AdmitRead returns how many of the bytes a client may get from a partition now, or why none.
func (d *Plane) AdmitRead(who *admission.Caller, image *coord.Image, id wire.PartitionID, bytes int64, now mem.Now) (int64, error) {
	t, err := d.ResolveFor(who, d.Rights.Fetch, image, id)
	if err != nil {
		return 0, err
	}
	quota := d.Admission.TopicQuota(who, t)
	if err := cmp.Or(d.Admission.CheckPriority(who, t, now), quota.Check(now, true)); err != nil {
		d.Admission.Refused(who, err)
		return 0, err
	}
	return quota.LimitResponse(d.Admission.LimitResponse(who, min(bytes, d.bufferedLimit()))), nil
}

// NoteRead charges, counts and audits records that a client gets.
func (d *Plane) NoteRead(
	who *admission.Caller, image *coord.Image, id wire.PartitionID, bytes int64, ranges []OffsetRange, now mem.Now,
) {
	t := image.TopicByID(id.Topic)
	if t == nil {
		return
	}
	d.Admission.TopicQuota(who, t).Charge(now, bytes, 1)
	d.Admission.ChargeResponse(who, bytes)
	d.Fetched.add(id, bytes)
	var records int64
	for _, r := range ranges {
		records += int64(r.Last-r.First) + 1
	}
	d.traffic.of(t).out.add(records, bytes)
	d.NoteAccess(who, wire.OpRead, t, bytes, "", ranges...)
}
