package dataplane

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	// MaxInlineBytes is the response size up to which a copy costs less than sendfile.
	MaxInlineBytes = 16 << 10
	// maxVerifyPasses bounds how often new damage makes a fetch locate again.
	maxVerifyPasses = 16
)

// deliver completes the fetch with the located spans.
func (f *Fetch) deliver() {
	if f.Inline != nil && f.total <= MaxInlineBytes && (f.Form == Files && !f.NativeCodecsOnly || f.total == 0) && f.Inline(int(f.total)) {
		return
	}
	if f.CopyBelow > 0 {
		f.copyCached()
	}
	f.verifyPasses = 0
	f.verify()
}

func (s *span) verified() bool { return s.checked || s.remote || s.copied || s.Sound() }

func (f *Fetch) diskOf(s *span) *disk { return f.plane.disks.Get(f.partitions[s.index].Dir()) }

// Fill copies the response's batches to p if that needs no disk. Only Inline
// may call it.
func (f *Fetch) Fill(p []byte) bool {
	for i := range f.spans {
		s := &f.spans[i]
		if s.remote || !s.ReadNow(p[:s.Len]) {
			return false
		}
		p = p[s.Len:]
	}
	f.commit()
	return true
}

// verify checks the CRCs of the spans that come from a disk, each on a worker of that disk, and then completes
// the fetch. The log remembers any damage, so locating again yields a span that ends before it.
func (f *Fetch) verify() {
	for ; f.verifyPasses < maxVerifyPasses; f.verifyPasses++ {
		switch next, intact := f.verifySpans(); {
		case !intact:
			f.locate(f.plane.Now())
			continue
		case next != nil:
			f.continueOn(next.io, onDisk, f.verify)
		default:
			f.convert()
		}
		return
	}
	f.finish(errTooDamaged)
}

var errTooDamaged = wire.Errorf(wire.CodeStorageError, "the log is damaged in too many places")

// checkCold is r.Check for a range on the disk of s. A client's read also waits for the throttle and the backoff.
func (f *Fetch) checkCold(s *span, r *storage.Range) error {
	d := f.plane
	if f.Caller == nil || d.Sleep == nil {
		return r.Check()
	}
	t := f.diskOf(s).throttle
	t.pause(t.delay(d.backoff.charge(r.Len), d.count.batches.Load(), d.Now()), d.Sleep)
	began := d.Now().Mono
	d.backoff.beginRead(began)
	err := r.Check()
	now := d.Now()
	if pause := d.backoff.endRead(began, now.Mono, t.allows(r.Len, d.count.batches.Load(), now)); pause > 0 {
		d.Sleep(pause)
	}
	return err
}

// verifySpans checks the spans that the current goroutine may read, and returns a disk that has others, or nil.
// intact says that it found no damage. An unreadable partition gets an error result and does not affect the others.
func (f *Fetch) verifySpans() (next *disk, intact bool) {
	for i := 0; i < len(f.spans); i++ {
		s := &f.spans[i]
		if s.checked = s.verified(); s.checked {
			continue
		}
		if d := f.diskOf(s); !f.mayWaitFor(d) {
			next = cmp.Or(next, d)
			continue
		}
		s.checked = true
		if err := f.checkCold(s, &s.Range); errors.Is(err, wire.CodeCorrupt) {
			return nil, false
		} else if err != nil {
			f.reject(s.index, err)
			f.total -= s.Len
			closeRange(&s.FileRange)
			f.spans = slices.Delete(f.spans, i, i+1)
			i--
		}
	}
	return next, true
}

// convert completes the fetch with verified spans in the requested form.
func (f *Fetch) convert() {
	switch {
	case f.Form == Files && f.NativeCodecsOnly && f.total > 0:
		f.continueOn(f.plane.cpu, nonBlocking, f.convertToNativeCodecs)
	case f.Form == Files || f.total == 0:
		for i := range f.spans {
			if s := &f.spans[i]; !s.copied {
				f.files = append(f.files, s.FileRange)
				s.Done = nil
			}
		}
		f.finish(nil)
	case f.Form == Plain:
		f.continueOn(f.plane.cpu, nonBlocking, f.decompress)
	case f.total <= MaxInlineBytes || f.allowed >= onDisk:
		f.copySpans()
	default:
		f.continueOn(f.plane.cpu, nonBlocking, f.copySpans)
	}
}

// commit applies a response that is now certain to the session, quotas and metrics.
func (f *Fetch) commit() {
	if f.Rack != "" {
		f.commitReferrals()
	}
	if f.session != nil {
		f.session.detach(f)
	}
	if len(f.spans) == 0 {
		return
	}
	d, now := f.plane, f.plane.Now()
	var total, charged, totalRecords int64
	var counted *coord.Topic // of out
	var out *flow
	var reads accessRun
	for i := range f.spans {
		s := &f.spans[i]
		bytes := int64(f.Results[s.index].Bytes)
		if bytes == 0 {
			continue
		}
		records, cost := int64(f.Results[s.index].Next-f.Positions[s.index].Offset), bytes
		if f.Filter != nil { // or a scan would be a way around the quotas
			records, cost = s.matched, max(bytes, s.searched)
		}
		total, charged = total+bytes, charged+cost
		totalRecords += records
		s.quota.Charge(now, cost, 1)
		if f.Caller != nil {
			d.Fetched.add(wire.PartitionID{Topic: s.topic.ID, Partition: f.Positions[s.index].Partition}, bytes)
			if s.topic != counted {
				counted, out = s.topic, &d.traffic.of(s.topic).out
			}
			out.add(records, bytes)
			f.noteRead(&reads, s, bytes)
		}
		if f.Timed && s.Appended > 0 {
			d.delivery.of(s.topic).Record(time.Duration(now.Wall-s.Appended) * time.Millisecond)
		}
	}
	d.noteRun(f.Caller, reads.Access, nil)
	if d.Tracer.Sample() {
		f.exportTrace(total, now)
	}
	d.Admission.ChargeResponse(f.Caller, charged)
	d.count.fetched.Add(total)
	d.count.fetchedRecords.Add(totalRecords)
}

// noteRead audits what the client receives: whole batches, or the matches of a filter.
func (f *Fetch) noteRead(reads *accessRun, s *span, bytes int64) {
	f.plane.noteRun(f.Caller, reads.begin(f.plane, wire.OpRead, s.topic), nil)
	if f.Filter != nil {
		reads.add(bytes, s.matches...)
	} else {
		reads.add(bytes, OffsetRange{f.Positions[s.index].Partition, s.First, f.Results[s.index].Next - 1})
	}
}
