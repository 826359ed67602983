package backup

import "time"

// A verifier is the position of a verification.
type verifier struct {
	partition, chunk int
	bytes            int64
	buf              []byte
}

// verify reads and checks the next chunk.
func (d *driver) verify(done func(error)) {
	v, all := &d.verifier, d.plan.partitions
	for v.partition < len(all) && v.chunk == len(all[v.partition].Chunks) {
		v.partition, v.chunk = v.partition+1, 0
	}
	switch d.progress = (progress{v.partition, v.bytes}); {
	case d.job.Partitions != len(all):
		d.update(func(st *state) { st.Job.Partitions = len(all) })(done)
		return
	case d.copied():
		d.end()(done)
		return
	}
	p, began := all[v.partition], d.s.Node.Now().Mono
	data, err := d.repo.ReadChunk(p, p.Chunks[v.chunk], v.buf)
	if err == nil {
		v.buf, v.chunk, v.bytes = data, v.chunk+1, v.bytes+int64(len(data))
		d.s.downloaded.Add(int64(len(data)))
		d.nextTurn = began + transferTime(len(data), d.job.Request.Rate)
		d.progressAt = d.nextTurn
	}
	done(err)
}

// transferTime returns how long n bytes take at a rate; 0 is unlimited.
func transferTime(n int, rate int64) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Duration(n) * time.Second / time.Duration(rate)
}
