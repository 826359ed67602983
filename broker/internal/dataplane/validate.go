package dataplane

import (
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// maxValidations bounds the produce requests that wait for a validator.
	maxValidations = 1 << 14
	// validateSlice is how many uncompressed bytes a request gets before it
	// goes to the back of the queue.
	validateSlice = 16 << 20
)

// verify checks a batch, except for compressed records, which are left to a
// worker. topic is nil if it is unknown.
func (p *Produce) verify(batch wire.Batch, topic *coord.Topic) error {
	switch {
	case p.Validated:
		return nil
	case topic == nil:
		return batch.VerifyProduce(wire.BatchLimits{MaxBatch: wire.MaxMovedBatchBytes})
	}
	limit := int(topic.Config.MaxBatchBytes)
	if limit == wire.MaxBatchBytes && len(batch) > limit && int64(len(batch)) <= topic.Config.SegmentBytes {
		limit = wire.LargestBatch(topic.Name, batch.Transactional())
	}
	err := batch.VerifyProduce(wire.BatchLimits{MaxBatch: limit, MaxRecords: wire.DefaultMaxRecords})
	if err == nil && p.Caller != nil {
		err = p.plane.CheckTimeAhead(batch, &topic.Config, p.began.Wall)
	}
	if err == nil && p.validates(topic) && !compressed(batch) {
		err = p.checkRecords(batch, topic)
	}
	return err
}

// validates reports whether each record is checked. A limit on times that a user has set does not trust the header.
func (p *Produce) validates(t *coord.Topic) bool {
	c := &t.Config
	return !p.Validated && (c.Validate == coord.ValidateRecords || c.MaxTimeBehind > 0 || c.MaxTimeAhead > 0 && c.Chosen(coord.KeyMaxTimeAhead))
}

func (p *Produce) checkRecords(batch wire.Batch, t *coord.Topic) error {
	if err := batch.Validate(&p.decoder); err != nil || p.Caller == nil {
		return err
	}
	return CheckTimeBehind(batch, &t.Config, p.began.Wall, &p.decoder)
}

func compressed(b wire.Batch) bool { return b.Codec() != wire.None }

func (p *Produce) needsWorker() bool {
	return slices.ContainsFunc(p.entries, func(e *entry) bool { return e.unchecked || e.unconverted })
}

// reserve calls validateLater once p has the memory that its workers need.
func (p *Produce) reserve() {
	var scratch, largest, sum int64
	for _, e := range p.entries {
		temporary, kept := e.workBytes()
		scratch, largest, sum = max(scratch, temporary), max(largest, kept), sum+kept
	}
	p.space = min(sum, max(largest, p.plane.Memory.Max()/4))
	if p.space == 0 && scratch <= MaxUnreservedBytes {
		p.validateLater()
	} else if err := p.plane.Reserve(&p.reserved, scratch+p.space, p.validateLater); err != nil {
		p.rejectAll(err)
		p.Stream.release(p)
	}
}

// validateLater releases p in its stream once its batches are checked and compressed, and its writes announced.
func (p *Produce) validateLater() {
	switch gate := p.audit.pendingAnnouncement(); {
	case p.needsWorker():
		p.continueOnWorker()
	case gate != nil:
		gate.Then(func(error) { p.continueOnWorker() }) // an append may block
	default:
		p.Stream.release(p)
	}
}

func (p *Produce) continueOnWorker() {
	if p.onValidate == nil {
		p.onValidate = p.validate
	}
	if !p.plane.validators.Submit(p.onValidate, nil) {
		p.rejectAll(errBusy)
		p.Stream.release(p)
	}
}

// validate runs on a worker.
func (p *Produce) validate() {
	if !p.plane.Work.Guard("record validation", p.validateSome) {
		p.rejectAll(ErrPanic)
	}
	if !p.needsWorker() && len(p.later) == 0 {
		p.reserved.shrink(p.grown)
	}
	p.validateLater()
}

func (p *Produce) validateSome() {
	defer p.decoder.Release()
	for i, bytes := 0, 0; i < len(p.entries) && bytes < validateSlice; i++ {
		e := p.entries[i]
		if !e.unchecked && !e.unconverted {
			continue
		}
		if _, kept := e.workBytes(); p.grown+kept > p.space {
			p.later = slices.Concat(p.entries[i:], p.later)
			p.entries = slices.Delete(p.entries, i, len(p.entries))
			return
		}
		batch := p.Batches[e.index]
		bytes += batch.RecordsLength()
		var err error
		if e.unchecked {
			e.unchecked, err = false, p.checkRecords(batch, e.topic)
		}
		if e.unconverted && err == nil {
			err = e.convert()
		}
		if err != nil {
			p.reject(e.index, err)
			p.entries = slices.Delete(p.entries, i, i+1)
			i--
		}
	}
}

func (p *Produce) rejectAll(err error) {
	for _, e := range slices.Concat(p.entries, p.later) {
		p.reject(e.index, err)
	}
	p.clearEntries()
	p.later = nil
}
