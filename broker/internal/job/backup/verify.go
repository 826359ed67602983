package backup

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/wire"
)

// A verifier is the state of the driver's pass over a backup.
type verifier struct {
	partition int
	scan      *scan // of that partition
	bytes     int64
	buf       []byte
	damage    error // the first
	holes     holeList
	digests   []byte // see digestsKey
}

// verify takes one turn of a verification.
func (d *driver) verify() error {
	if finished, err := d.readBackup(); err != nil || !finished {
		return err
	}
	if _, err := d.s.erasuresOf(d.repo, d.job.URL, d.job.ID, nil); err != nil { // a restore needs them too
		return err
	}
	return d.end()
}

// readBackup reads the next chunk. After the last it reports the holes, which may fail the job.
func (d *driver) readBackup() (finished bool, _ error) {
	v, all := &d.verifier, d.plan.partitions
	d.findNextChunk()
	d.progress = progress{v.partition, v.bytes}
	if d.job.Partitions != len(all) {
		return false, d.update(func(st *state) { st.Job.Partitions = len(all) })
	}
	if !d.copied() {
		return false, d.verifyChunk()
	}
	if err := d.saveHoles(v.holes); err != nil || d.job.Request.SkipDamaged {
		return true, err
	}
	return true, suggestSkipping(v.damage)
}

// findNextChunk collects the results of the partitions that have been read.
func (d *driver) findNextChunk() {
	for v := &d.verifier; v.partition < len(d.plan.partitions); v.partition++ {
		if v.scan == nil {
			v.scan = newScan(d.plan.partitions[v.partition])
		}
		if !v.scan.done() {
			return
		}
		if v.scan.damage != nil {
			v.damage = cmp.Or(v.damage, v.scan.damage)
			v.digests = wire.Append32(wire.Append32(v.digests, uint32(v.partition)), v.scan.digest())
			d.noteHoles(&v.holes, v.scan.holes...)
		}
		v.scan = nil
	}
}

func (d *driver) verifyChunk() (err error) {
	v, began := &d.verifier, d.s.Node.Now().Mono
	if v.buf, err = v.scan.readNext(d.repo, v.buf); err != nil {
		return err
	}
	v.bytes += int64(len(v.buf))
	d.s.downloaded.Add(int64(len(v.buf)))
	d.nextTurn = began + transferTime(len(v.buf), d.job.Request.Rate)
	d.progressAt = d.nextTurn
	return nil
}

// transferTime returns how long n bytes take at a rate; 0 is unlimited.
func transferTime(n int, rate int64) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Duration(n) * time.Second / time.Duration(rate)
}
