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

// ThreeCopies is RunProduce over one connection with three server processes that
// share all cores with the client. The leader forwards what it has written by
// sendfile, and acknowledges what both followers have verified and written.
// ServerCPU is the sum of the three.
func ThreeCopies(ctx context.Context, t Task) (Round, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.Conns = 1
	leader, follower, client := t, t, t
	leader.Side, follower.Side, client.Side = "produce leader", "produce server", "produce client"
	var followers []*child
	var err error
	for i := 0; i < len(leader.Followers) && err == nil; i++ {
		var f *child
		if f, err = begin(ctx, follower); err == nil {
			followers, err = append(followers, f), f.out.Decode(&leader.Followers[i])
		}
	}
	var s, c measure
	if err == nil {
		s, c, err = pair(ctx, leader, client)
	}
	if err != nil {
		cancel()
	}
	r := roundOf(s, c)
	for _, f := range followers {
		m, failed := f.finish()
		if err = errors.Join(err, failed); err == nil && (m.Batches != c.Batches || m.Sum != c.Sum) {
			err = fmt.Errorf("a follower has %d batches of sum %x, the client sent %d of sum %x", m.Batches, m.Sum, c.Batches, c.Sum)
		}
		r.ServerCPU += roundOf(m, c).ServerCPU
	}
	return r, err
}

func produceLeader(t Task, ready func(string)) (measure, error) {
	log, err := newSink(t)
	if err != nil {
		return measure{}, err
	}
	var followers []*sock
	for _, addr := range t.Followers {
		s, err := dial(1, addr)
		if err != nil {
			return measure{}, err
		}
		followers = append(followers, s...)
	}
	clients, err := listen(1, ready)
	if err != nil {
		return measure{}, err
	}
	done, ended := make(chan struct{}), make(chan error, 2)
	go func() { ended <- log.flushBehind(done) }()
	go func() { ended <- relayAcks(followers, clients[0]) }()
	g, c := &gauge{warm: t.WarmUp()}, new(checker)
	err = receiveBatches(clients[0], c, t.Batch, func(whole []byte) error {
		at := log.end.Load()
		err := log.append(whole)
		for i := 0; i < len(followers) && err == nil; i++ {
			err = followers[i].sendFile(log.f, at, len(whole))
		}
		g.add(len(whole))
		log.answered(len(whole))
		return err
	})
	m := g.stop()
	m.Batches, m.Sum = c.batches, c.sum
	close(done)
	for _, f := range followers {
		f.conn.CloseWrite()
	}
	return m, errors.Join(err, <-ended, <-ended)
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
