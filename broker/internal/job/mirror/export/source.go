package export

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/access"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A Source answers for a cluster which is, or was, being mirrored. Its methods are safe for concurrent use and do not block.
type Source struct {
	*host.Host
	access.Server
	served      sourceSessions
	registering atomic.Bool                   // a command of registerUnnamed is under way
	followers   atomic.Pointer[followerIndex] // of the image that was last asked for
}

// New returns one without sessions.
func New(h *host.Host) *Source {
	s := &Source{Host: h, Server: access.Server{Host: h}}
	s.served = sourceSessions{s: h, expiry: h.Serial.NewTask(s.served.expire), byKey: map[sessionKey]*sourceSession{}}
	return s
}

// ServeFetch answers another cluster's mirror, under the access rules and quotas
// of a consumer.
func (s *Source) ServeFetch(who *admission.Caller, req *wire.MirrorFetchRequest, reply func(wire.Message, error)) {
	f := &dataplane.Fetch{Caller: who, Positions: req.Partitions, MinBytes: 1, MaxBytes: int64(req.MaxBytes),
		MaxWait: min(time.Duration(req.MaxWaitMillis)*time.Millisecond, upstream.FetchWait), Form: dataplane.Bytes}
	image := s.Image()
	resp := wire.MirrorFetchResponse{Session: s.served.attach(f, req, image), Index: image.Version()}
	if resp.Session == 0 && req.Sequence > 1 {
		f.MaxWait = 0 // the resting partitions are no longer watched
	}
	fail := func(err error) {
		f.Release()
		reply(nil, err)
	}
	respond := func() {
		if !req.Registers {
			s.registerUnnamed(who, f.Results)
		}
		resp.Woken, resp.Quota = f.Positions[len(req.Partitions):], f.QuotaMessage()
		for i := range f.Results {
			s.rereadStart(&f.Results[i])
			resp.Final = append(resp.Final, s.finalEnd(&f.Results[i]))
		}
		buf := resp.Pack(f.Results, req.Codec)
		defer buf.Release()
		f.Release()
		reply(&resp, nil)
	}
	f.Done = host.OnSuccess(fail, func() {
		if !s.Data.CPU().Submit(respond, func() { fail(dataplane.ErrPanic) }) {
			fail(host.ErrBusy)
		}
	})
	s.Data.Fetch(f)
}

// rereadStart adds a trim that came after r was read, but before the session began to watch.
func (s *Source) rereadStart(r *wire.FetchResult) {
	if !r.CaughtUp(false) {
		return
	}
	v, _, err := s.Data.Reader(wire.PartitionID{Topic: r.Topic, Partition: r.Partition})
	if err == nil && v.Epoch == r.Epoch {
		r.LogStart = max(r.LogStart, min(v.Start, r.Committed))
	}
}

// finalEnd returns the end of a log that will not grow, or -1. Every later leader
// is elected after this image, and therefore knows that the topic is sealed.
func (s *Source) finalEnd(r *wire.FetchResult) wire.Offset {
	id := wire.PartitionID{Topic: r.Topic, Partition: r.Partition}
	if r.Code != wire.CodeOK {
		return -1
	}
	v, _, err := s.Data.Reader(id)
	if state := s.Image().Partition(id); err != nil || !v.Final() || state == nil || state.LeaderEpoch != v.Epoch {
		return -1
	}
	return v.End
}

// ServeFinal returns the leader epochs of a sealed topic's partitions that are led here and will not grow.
func (s *Source) ServeFinal(req *peer.FinalPartitionsRequest, reply func(wire.Message, error)) {
	epochs := map[int32]wire.Epoch{}
	for n, t := 0, s.Image().TopicByID(req.Topic); t != nil && n < len(t.States); n++ {
		if v, _, err := s.Data.Reader(wire.PartitionID{Topic: t.ID, Partition: int32(n)}); err == nil && v.Final() {
			epochs[int32(n)] = v.Epoch
		}
	}
	reply(&peer.FinalPartitionsResponse{Epochs: epochs}, nil)
}
