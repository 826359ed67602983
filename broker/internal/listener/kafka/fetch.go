package kafka

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/kafka/fetchsession"
	"github.com/teralog/teralog/mem"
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

// A fetchHandler serves a connection's fetch requests.
type fetchHandler struct {
	*responder
	data    *dataplane.Plane
	buffers *mem.Pool

	fetches     fetchsession.Session
	referrals   dataplane.Referrals
	gaps        gaps
	basicReader bool // by its last fetch; see gap
}

func (h *fetchHandler) serve() error {
	var req protocol.FetchRequest
	if err := h.decode(&req); err != nil {
		return err
	}
	if h.quota.refusal != nil {
		h.fetches.Close() // its watched partitions would still be served
	}
	due, code := h.fetches.Begin(&req, h.header.Version >= firstFetchByID)
	resp := protocol.FetchResponse{Code: code}
	if code != protocol.OK {
		return h.finish(&resp)
	}
	f := &dataplane.Fetch{
		MinBytes: int64(req.MinBytes), MaxBytes: min(int64(req.MaxBytes), maxFetchBytes),
		MaxWait: millis(req.MaxWaitMillis), ReadCommitted: req.ReadCommitted, Rack: req.Rack, Referrals: &h.referrals,
	}
	h.basicReader = isBasicReader(h.header.Version, &req)
	refusals := h.addPositions(f, due)
	asked := len(f.Positions)
	h.fetches.Attach(f)
	reads, retryAfter, err := h.read(f)
	if err != nil {
		h.fetches.Close()
	}
	defer func() {
		for i := range reads {
			reads[i].records.release()
		}
	}()
	for i := range reads[asked:] {
		due, refusals = append(due, h.fetches.Changed(reads[asked+i].id())), append(refusals, nil)
	}
	sets := h.fillFetchResponse(&resp, &req, due, refusals, reads)
	if len(sets) == 0 && retryAfter > 0 {
		h.pause(min(retryAfter, time.Second))
		h.watch.restart()
	} else if len(sets) > 0 && onlyStuck(reads) {
		h.pause(min(millis(req.MaxWaitMillis), stuckPause))
		h.watch.restart()
	}
	resp.ThrottleMillis = h.throttle()
	return h.send(&resp, sets...)
}

// addPositions gives f a position for each partition, or returns why not at its index.
func (h *fetchHandler) addPositions(f *dataplane.Fetch, due []*fetchsession.Partition) (refusals []error) {
	refusals = make([]error, len(due))
	for i, p := range due {
		id, err := h.fetchedPartition(p.Topic, p.TopicID, p.Number)
		if refusals[i] = cmp.Or(err, h.quota.refusal); refusals[i] != nil {
			f.MaxWait = 0
			continue
		}
		at := fetchPosition(id, p.Query)
		if h.basicReader {
			at.Offset = h.gaps.skip(id, at.Offset)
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
func (h *fetchHandler) fillFetchResponse(resp *protocol.FetchResponse, req *protocol.FetchRequest, due []*fetchsession.Partition, refusals []error, reads []read) (sets []*recordSet) {
	for i, p := range due {
		var r *read
		if refusals[i] != nil {
			r = &read{err: refusals[i]}
		} else {
			r, reads = &reads[0], reads[1:]
		}
		h.passGaps(r, fetchPosition(r.id(), p.Query), req)
		out := protocol.FetchResult{Partition: p.Number, HighWatermark: -1, LastStable: -1, LogStart: -1, PreferredReplica: -1}
		if h.setFetchResult(&out, r); out.Records > 0 {
			sets = append(sets, &r.records)
		}
		if !h.fetches.Report(p, &out, r.id(), r.err == nil && r.CaughtUp(req.ReadCommitted)) {
			continue
		}
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Name != p.Topic || resp.Topics[n-1].ID != p.TopicID {
			resp.Topics = append(resp.Topics, protocol.FetchTopic[protocol.FetchResult]{Name: p.Topic, ID: p.TopicID})
		}
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, out)
	}
	resp.SessionID = h.fetches.End()
	return sets
}

// fetchedPartition resolves and authorizes a partition, by name or by topic id as the
// request's version has it.
func (h *fetchHandler) fetchedPartition(name string, uuid [16]byte, n int32) (wire.PartitionID, error) {
	if h.header.Version < firstFetchByID {
		return h.partition(name, n)
	}
	return h.partitionByUUID(uuid, n)
}

// read runs f and returns one read per position, whose records the caller releases.
// If the whole fetch fails, each read has that error too.
func (h *fetchHandler) read(f *dataplane.Fetch) (reads []read, retryAfter time.Duration, _ error) {
	asked := len(f.Positions)
	f.Caller, f.Cancelled = h.caller, h.draining.Done()
	watch := h.watch // a copy, since the fetch may outlive a connection that is cut
	f.Timed, f.Resumed = watch.running(), watch.restart
	err := h.wait(func(done func(error)) {
		f.Done = done
		h.data.Fetch(f)
	})
	if err != errClosed {
		h.watch = watch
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
			r.records.basic = h.basicReader
			r.err = r.records.load(h.data.Responses, h.buffers, h.out.socket.CanSendfile())
		}
	}
	return reads, retryAfter, nil
}

func (h *fetchHandler) setFetchResult(out *protocol.FetchResult, r *read) {
	if r.records.hasZstd && h.header.Version < firstZstdVersion {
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
