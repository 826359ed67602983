package kafka

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/kafka/fetchsession"
	"github.com/teralog/teralog/wire"
)

const (
	maxFetchBytes    = 16 << 20 // of a response, whose first batch is always whole
	firstZstdVersion = 10
	firstFetchByID   = 13

	maxSessionPartitions = 1 << 18 // in all fetch sessions
)

// A read is the outcome of a fetch for one partition.
type read struct {
	wire.FetchResult
	records recordSet
	err     error
	stuck   bool // the records are a gap that the client has been sent before
}

func (r *read) id() wire.PartitionID { return wire.PartitionID{Topic: r.Topic, Partition: r.Partition} }

func (c *conn) fetch() error {
	var req protocol.FetchRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	if c.quota.refusal != nil {
		c.fetches.Close() // its watched partitions would still be served
	}
	due, code := c.fetches.Begin(&req, c.header.Version >= firstFetchByID)
	resp := protocol.FetchResponse{Code: code}
	if code != protocol.OK {
		return c.finish(&resp)
	}
	f := &dataplane.Fetch{
		MinBytes: int64(req.MinBytes), MaxBytes: min(int64(req.MaxBytes), maxFetchBytes),
		MaxWait: millis(req.MaxWaitMillis), ReadCommitted: req.ReadCommitted, Rack: req.Rack, Referrals: &c.referrals,
	}
	c.basicReader = isBasicReader(c.header.Version, &req)
	refusals := c.addPositions(f, due)
	asked := len(f.Positions)
	c.fetches.Attach(f)
	reads, retryAfter, err := c.read(f)
	if err != nil {
		c.fetches.Close()
	}
	defer func() {
		for i := range reads {
			reads[i].records.release()
		}
	}()
	for i := range reads[asked:] {
		due, refusals = append(due, c.fetches.Changed(reads[asked+i].id())), append(refusals, nil)
	}
	sets := c.fillFetchResponse(&resp, &req, due, refusals, reads)
	if len(sets) == 0 && retryAfter > 0 {
		c.pause(min(retryAfter, time.Second))
		c.watch.restart()
	} else if len(sets) > 0 && onlyStuck(reads) {
		c.pause(min(millis(req.MaxWaitMillis), stuckPause))
		c.watch.restart()
	}
	return c.finish(&resp, sets...)
}

// addPositions gives f a position for each partition, or returns why not at its index.
func (c *conn) addPositions(f *dataplane.Fetch, due []*fetchsession.Partition) (refusals []error) {
	refusals = make([]error, len(due))
	for i, p := range due {
		id, err := c.fetchedPartition(p.Topic, p.TopicID, p.Number)
		if refusals[i] = cmp.Or(err, c.quota.refusal); refusals[i] != nil {
			f.MaxWait = 0
			continue
		}
		at := fetchPosition(id, p.Query)
		if c.basicReader {
			at.Offset = c.gaps.skip(id, at.Offset)
		}
		f.Positions = append(f.Positions, at)
	}
	return refusals
}

func fetchPosition(id wire.PartitionID, q protocol.FetchPartition) wire.FetchPartition {
	return wire.FetchPartition{
		Topic: id.Topic, Partition: id.Partition, Offset: wire.Offset(q.Offset),
		Epoch: leaderEpoch(q.LeaderEpoch), LastEpoch: wire.NoEpoch, MaxBytes: uint32(max(q.MaxBytes, 1)),
	}
}

// fillFetchResponse adds the results that the client lacks, and returns their records.
// Each partition without a refusal has one of the reads.
func (c *conn) fillFetchResponse(resp *protocol.FetchResponse, req *protocol.FetchRequest, due []*fetchsession.Partition, refusals []error, reads []read) (sets []*recordSet) {
	for i, p := range due {
		var r *read
		if refusals[i] != nil {
			r = &read{err: refusals[i]}
		} else {
			r, reads = &reads[0], reads[1:]
		}
		c.passGaps(r, fetchPosition(r.id(), p.Query), req)
		out := protocol.FetchResult{Partition: p.Number, HighWatermark: -1, LastStable: -1, LogStart: -1, PreferredReplica: -1}
		if c.setFetchResult(&out, r); out.Records > 0 {
			sets = append(sets, &r.records)
		}
		if !c.fetches.Report(p, &out, r.id(), r.err == nil && r.CaughtUp(req.ReadCommitted)) {
			continue
		}
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Name != p.Topic || resp.Topics[n-1].ID != p.TopicID {
			resp.Topics = append(resp.Topics, protocol.FetchTopic[protocol.FetchResult]{Name: p.Topic, ID: p.TopicID})
		}
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, out)
	}
	resp.SessionID = c.fetches.End()
	return sets
}

// fetchedPartition resolves and authorizes a partition, by name or by topic id as the
// request's version has it.
func (c *conn) fetchedPartition(name string, uuid [16]byte, n int32) (wire.PartitionID, error) {
	if c.header.Version < firstFetchByID {
		return c.partition(name, n)
	}
	t, err := c.topicByUUID(uuid)
	if err != nil {
		return wire.PartitionID{}, err
	}
	id, err := c.partition(t.Name, n)
	if err == nil && id.Topic != t.ID { // recreated just now
		err = errUnknownID
	}
	return id, err
}

// read runs f and returns one read per position, whose records the caller releases.
// If the whole fetch fails, each read has that error too.
func (c *conn) read(f *dataplane.Fetch) (reads []read, retryAfter time.Duration, _ error) {
	asked := len(f.Positions)
	f.Caller, f.Cancelled = c.caller, c.draining.Done()
	watch := c.watch // a copy, since the fetch may outlive a connection that is cut
	f.Timed, f.Resumed = watch.running(), watch.restart
	err := c.wait(func(done func(error)) {
		f.Done = done
		c.Data.Fetch(f)
	})
	if err != errClosed {
		c.watch = watch
	}
	if err != nil {
		return slices.Repeat([]read{{err: err}}, asked), admission.RetryAfter(err), err
	}
	defer f.Release()
	files := f.TakeFiles()
	reads, retryAfter = make([]read, len(f.Results)), f.RetryAfter
	for i := range reads {
		r := &reads[i]
		if r.FetchResult = f.Results[i]; r.Code != wire.CodeOK {
			r.err = r.Code
		}
		if r.Bytes > 0 {
			r.records.file, files = files[0], files[1:]
			r.records.basic = c.basicReader
			r.err = r.records.load(c.Data.Responses, c.buffers, c.files != nil)
		}
	}
	return reads, retryAfter, nil
}

func (c *conn) setFetchResult(out *protocol.FetchResult, r *read) {
	if r.records.hasZstd && c.header.Version < firstZstdVersion {
		out.Code = protocol.UnsupportedCompressionType
		return
	}
	if r.Referred {
		out.PreferredReplica = int32(r.Replica)
	} else if out.Code = readErrors.code(r.err); r.err != nil {
		return
	}
	out.HighWatermark, out.LastStable, out.LogStart = int64(r.Committed), int64(r.Stable), int64(r.LogStart)
	out.Records = protocol.Spliced(r.records.size)
	for _, a := range r.Aborted {
		out.Aborted = append(out.Aborted, protocol.AbortedTxn{ProducerID: int64(a.Producer), FirstOffset: int64(a.First)})
	}
}
