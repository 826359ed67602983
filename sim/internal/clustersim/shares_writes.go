package clustersim

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func (w *shares) drawJobs() []*sentJob {
	random := w.c.Rand("share writes")
	jobs := make([]*sentJob, 1+random.IntN(5))
	for i := range jobs {
		jobs[i] = &sentJob{poison: random.IntN(25) == 0, rejected: random.IntN(8) == 0}
		if n := random.IntN(12); n < 9 {
			jobs[i].key = fmt.Sprint("key-", n+n/5*len(w.sent)/40*4) // some keys last, and others come and go
		}
	}
	return jobs
}

func routeKey(key string, partitions int32) int32 {
	return int32(crc32.ChecksumIEEE([]byte(key)) % uint32(partitions))
}

// afterAll returns a function whose nth call tells done whether all have succeeded.
func afterAll(n int, done func(ok bool)) func(ok bool) {
	all := true
	return func(ok bool) {
		n, all = n-1, all && ok
		if n == 0 {
			done(all)
		}
	}
}

// write makes one attempt, in p's transaction if it has one. At times it has missed that partitions were added.
func (w *shares) write(p wire.TxnProducer, jobs []*sentJob, done func(ok bool)) {
	routing, byPartition := w.partitions(), map[int32][]*sentJob{}
	if !w.c.healed && w.c.OneIn("share writes", 10) {
		routing = sharePartitions
	}
	for _, j := range jobs {
		n := routeKey(j.key, routing)
		if j.key == "" {
			n = w.c.Rand("share writes").Int32N(routing)
		}
		j.routing, byPartition[n] = routing, append(byPartition[n], j)
	}
	written := afterAll(len(byPartition), done)
	for _, n := range slices.Sorted(maps.Keys(byPartition)) {
		w.writeBatch(w.partition(n), p, byPartition[n], written)
	}
}

func (w *shares) writeBatch(id wire.PartitionID, p wire.TxnProducer, jobs []*sentJob, done func(ok bool)) {
	c := w.c
	var records []wire.Record
	for _, j := range jobs {
		value := fmt.Sprint("job-", len(w.sent))
		kind := c.Rand("share filters").IntN(4)
		if j.flood { // it must exceed the window
			kind = 0
		}
		w.sent[value], j.unwanted = j, kind == 3
		headers := []wire.Header{{Key: []byte("kind"), Value: fmt.Append(nil, kind)}}
		records = append(records, wire.Record{Time: c.Now.Wall, Key: keyBytes(j.key), Value: []byte(value), Headers: headers})
	}
	w.produce(id, p, jobs[0].routing, records, func(_ wire.Offset, ok bool) {
		for _, j := range jobs {
			j.acked = ok
		}
		done(ok)
	})
}

func keyBytes(key string) []byte {
	if key == "" {
		return nil
	}
	return []byte(key)
}

func (w *shares) produce(id wire.PartitionID, p wire.TxnProducer, routing int32, records []wire.Record, done func(base wire.Offset, ok bool)) {
	builder := wire.NewBuilder(wire.BuilderOptions{
		Topic: id.Topic, Partition: id.Partition, Producer: p.ID, ProducerEpoch: p.Epoch, Transactional: p.TxnID != "",
	})
	for _, r := range records {
		_, err := builder.Add(r.Time, r.Key, r.Value, r.Headers)
		w.c.expect(err)
	}
	buf, err := builder.Build()
	w.c.expect(err)
	defer buf.Release()
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, TxnID: p.TxnID, Batches: []wire.Batch{slices.Clone(buf.B)}}
	req.Routing = []int32{routing}
	resp := new(wire.ProduceResponse)
	w.writing++
	w.client.callLeader(id, req, resp, func(err error) {
		if w.writing--; err != nil {
			done(0, false)
			return
		}
		done(resp.Results[0].Base, resp.Results[0].Code == wire.CodeOK)
	})
}

// writeAll repeats each failed batch with new values, until the faults end.
func (w *shares) writeAll(left []sentJob) {
	if len(left) == 0 || w.c.healed {
		return
	}
	var jobs []*sentJob
	for _, j := range left[:min(len(left), 30)] {
		jobs = append(jobs, &j)
	}
	w.write(wire.TxnProducer{}, jobs, func(ok bool) {
		if ok {
			left = left[len(jobs):]
		}
		w.c.backOff(func() { w.writeAll(left) })
	})
}

// keysOf returns keys that now belong to a partition.
func (w *shares) keysOf(partition int32, prefix string, count int) (keys []string) {
	for n := 0; len(keys) < count; n++ {
		if key := fmt.Sprint(prefix, n); routeKey(key, w.partitions()) == partition {
			keys = append(keys, key)
		}
	}
	return keys
}

// writeFlood gives one partition more keys than its window holds, on which the strict group fails. Some have a second record.
func (w *shares) writeFlood() {
	var jobs []sentJob
	keys, rejected := w.keysOf(0, "flood-", shareWindow+10), w.c.OneIn("plan share flood", 3)
	for _, key := range keys {
		jobs = append(jobs, sentJob{key: key, flood: true, poison: !rejected, rejected: rejected})
	}
	for _, key := range keys[:30] {
		jobs = append(jobs, sentJob{key: key, flood: true})
	}
	w.writeAll(jobs)
}

// writeLate puts a new key behind all others in each partition.
func (w *shares) writeLate() {
	var jobs []*sentJob
	for n := range w.partitions() {
		jobs = append(jobs, &sentJob{key: w.keysOf(n, "late-", 1)[0]})
	}
	w.c.await("jobs are being written", func(done func()) { w.write(wire.TxnProducer{}, jobs, func(bool) { done() }) })
}

// transact runs one transaction. Its commit may fail, so only the log shows the outcome.
func (w *shares) transact() {
	c, resp, jobs := w.c, new(wire.InitTxnResponse), w.drawJobs()
	name, commit := c.newID().String(), !c.OneIn("share transactions", 3)
	for _, j := range jobs {
		j.uncommitted = true
	}
	req := &wire.InitTxnRequest{Instance: c.newID(), TimeoutMillis: 1500, Producer: wire.TxnProducer{TxnID: name, ID: wire.NoProducer}}
	end := func() {
		for _, j := range jobs {
			j.uncommitted = !commit
		}
		req := &wire.EndTxnRequest{Producer: resp.Producer, Commit: commit}
		w.client.askShard(coord.TransactionsTopic, name, req, new(wire.EndTxnResponse), func(error) { w.writing-- })
	}
	w.writing++
	w.client.askShard(coord.TransactionsTopic, name, req, resp, func(err error) {
		c.expect(err)
		w.write(resp.Producer, jobs, func(bool) { c.After(c.Between("share transactions", 0, 300*time.Millisecond), end) })
	})
}
