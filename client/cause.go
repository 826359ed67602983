package client

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

func (m *metadata) noResponse(addr string) error {
	return fmt.Errorf("no response from %s", m.describeAddr(addr))
}

// causes holds the latest failure of each admin call in progress.
type causes struct {
	mu    sync.Mutex
	calls []*error // the most recent failure is last
}

// set stores err in a call's slot. A nil err removes the call.
func (s *causes) set(slot *error, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = slices.DeleteFunc(s.calls, func(other *error) bool { return other == slot })
	if *slot = err; err != nil {
		s.calls = append(s.calls, slot)
	}
}

func (s *causes) last() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.calls) == 0 {
		return nil
	}
	return *s.calls[len(s.calls)-1]
}

// LastError returns why an admin call, producer or consumer of this client is
// retrying or waiting for an overdue response, or nil if none is. A failure takes
// precedence over an *OpenTxnError.
func (c *Client) LastError() error {
	c.mu.Lock()
	users := slices.Collect(maps.Keys(c.users))
	c.mu.Unlock()
	var waiting error
	for _, u := range users {
		var err error
		switch u := u.(type) {
		case *Producer:
			err = u.LastError()
		case *GroupConsumer:
			err = u.LastError()
		case *Consumer:
			err = u.LastError()
		case *queueHost:
			if txn := u.member.awaited.Load(); txn != nil {
				err = txn
			}
		}
		if _, waits := errors.AsType[*OpenTxnError](err); waits {
			waiting = err
		} else if err != nil {
			return err
		}
	}
	return cmp.Or(c.causes.last(), waiting)
}

// LastError returns why an assigned partition cannot be fetched at present, or
// nil if all can. The consumer keeps retrying; errors that it does not retry are
// returned by Poll. Without a failure, it returns an *OpenTxnError while a range
// with an end waits for a transaction.
func (x *Consumer) LastError() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	var waiting error
	for _, c := range x.cursors {
		err := c.cause
		if c.leader == wire.NoNode {
			err = retry.ErrNoLeader
		}
		if err != nil && c.live() {
			return fmt.Errorf("read %s/%d at offset %d: %w", c.topic, c.id.Partition, c.ask, err)
		}
		if waiting == nil && c.awaitsTxn() {
			waiting = &OpenTxnError{Topic: c.topic, ID: c.id, Offset: c.end}
		}
	}
	return waiting
}
