package coord

import (
	"math"

	"github.com/teralog/teralog/wire"
)

// AllocateProducers takes Count producer ids, 1 to MaxProducerBlock, which its
// Result names. NextProducer gives single ones.
type AllocateProducers struct{ Count int64 }

// MaxProducerBlock is the most producer ids one command may take.
const MaxProducerBlock = 1 << 20

func (c AllocateProducers) decide(d *decision) error {
	if c.Count < 1 || c.Count > MaxProducerBlock {
		return invalid("a block of %d producer ids; 1 to %d are possible", c.Count, MaxProducerBlock)
	}
	first := d.image.nextProducer
	if c.Count > math.MaxInt64-int64(first) {
		return wire.Errorf(wire.CodeQuota, "producer ids are used up: the next would be %d", first)
	}
	d.emit(producersAllocated{first, c.Count})
	d.result.First, d.result.Count = first, c.Count
	return nil
}

// skipProducers wastes a random number of producer ids. A restore from a backup
// cannot be detected, so every new controller does this before it issues any. An
// id issued twice would let a leader take new records for retries and drop them.
type skipProducers struct{}

// maxSkip leaves ids for two million controllers, and makes the chance of a
// repeat one in 2^40 for each id issued since the backup.
const maxSkip = 1 << 40

func (skipProducers) decide(d *decision) error {
	if first := d.image.nextProducer; first < wire.ReleaseProducer/2 {
		d.emit(producersAllocated{first, 1 + int64(d.random()%maxSkip)})
	}
	return nil
}
