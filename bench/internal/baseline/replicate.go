//go:build linux

package baseline

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

const copies = 3

// ThreeCopies is RunProduce with three server processes that share all cores with the
// client. Each leads t.Files files and follows those of the other two. A leader forwards
// what it has written by sendfile, and acknowledges what both followers have verified and
// written. t.Window applies to each leader, and ServerCPU is the sum of the three.
func ThreeCopies(ctx context.Context, t Task) (Round, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.Conns, t.Side = copies, "produce replica"
	var servers []*child
	var err error
	for len(servers) < copies && err == nil {
		var s *child
		var addr string
		if s, err = begin(ctx, t); err == nil {
			err = s.out.Decode(&addr)
			servers, t.Servers = append(servers, s), append(t.Servers, addr)
		}
	}
	var c measure
	if t.Side = "produce client"; err == nil {
		c, err = alone(ctx, t)
	}
	if err != nil {
		cancel()
	}
	r := roundOf(c, c)
	r.ServerCPU = 0
	for _, s := range servers {
		m, failed := s.finish()
		if err = errors.Join(err, failed); err == nil && (m.Batches != c.Batches || m.Sum != c.Sum) {
			err = fmt.Errorf("a server has %d batches of sum %x, the client sent %d of sum %x", m.Batches, m.Sum, c.Batches, c.Sum)
		}
		r.ServerCPU += roundOf(m, c).ServerCPU
	}
	return r, err
}

// connectReplica dials each earlier server twice, and accepts the later ones and then
// the client. The client is the last of sources.
func connectReplica(earlier []string, ready func(string)) (sources, followers []*sock, err error) {
	for _, addr := range earlier {
		s, err := dial(2, addr)
		if err != nil {
			return nil, nil, err
		}
		followers, sources = append(followers, s[0]), append(sources, s[1])
	}
	s, err := listen(2*(copies-1-len(earlier))+1, ready)
	for ; len(s) > 1; s = s[2:] {
		sources, followers = append(sources, s[0]), append(followers, s[1])
	}
	return append(sources, s...), followers, err
}

func produceReplica(t Task, ready func(string)) (measure, error) {
	perFile := t
	perFile.Conns *= t.Files
	files, stopFlushing, err := openSinks(perFile, copies*t.Files)
	if err != nil {
		return measure{}, err
	}
	sources, followers, err := connectReplica(t.Servers, ready)
	if err != nil {
		return measure{}, err
	}
	g := &gauge{warm: t.WarmUp()}
	var streams [copies]replicaStream
	err = each(sources, func(i int, s *sock) error {
		streams[i] = replicaStream{files: files[i*t.Files:][:t.Files], gauge: g}
		if i < copies-1 {
			return streams[i].follow(s, t.Batch)
		}
		return streams[i].lead(s, followers, t.Batch)
	})
	m := g.stop()
	for _, s := range streams {
		m = m.with(s.checker)
	}
	return m, errors.Join(err, stopFlushing())
}

// A replicaStream is one server's copy of one leader's batches.
type replicaStream struct {
	files   []*sink
	next    int // of files, for the next batch
	gauge   *gauge
	checker checker
}

// store appends verified batches to the files in turn, and forwards them.
func (r *replicaStream) store(batches []byte, followers []*sock) (err error) {
	r.gauge.add(len(batches))
	for len(batches) > 0 && err == nil {
		n, _ := batchLen(batches)
		file := r.files[r.next]
		at := file.end.Load()
		err = file.append(batches[:n])
		for i := 0; i < len(followers) && err == nil; i++ {
			err = followers[i].sendFile(file.f, at, n)
		}
		file.answered(n)
		batches, r.next = batches[n:], (r.next+1)%len(r.files)
	}
	return err
}

func (r *replicaStream) follow(leader *sock, batchBytes int) error {
	var ack [8]byte
	return receiveBatches(leader, &r.checker, batchBytes, func(batches []byte) error {
		if err := r.store(batches, nil); err != nil {
			return err
		}
		return leader.write(binary.LittleEndian.AppendUint64(ack[:0], uint64(r.checker.batches)), false)
	})
}

func (r *replicaStream) lead(client *sock, followers []*sock, batchBytes int) error {
	relayed := make(chan error, 1)
	go func() { relayed <- relayAcks(followers, client) }()
	err := receiveBatches(client, &r.checker, batchBytes, func(batches []byte) error { return r.store(batches, followers) })
	for _, f := range followers {
		f.conn.CloseWrite()
	}
	return errors.Join(err, <-relayed)
}

// relayAcks tells the client how many batches every follower has, until one of
// them disconnects.
func relayAcks(followers []*sock, client *sock) error {
	defer client.conn.CloseWrite()
	acked := make([]int64, len(followers))
	var buf [512]byte
	for {
		before := slices.Min(acked)
		slowest := slices.Index(acked, before)
		var err error
		if acked[slowest], err = followers[slowest].readAck(&buf); err == nil && slices.Min(acked) > before {
			err = client.write(binary.LittleEndian.AppendUint64(buf[:0], uint64(slices.Min(acked))), false)
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}
