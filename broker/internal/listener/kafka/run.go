package kafka

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/internal/base/ratelimit"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// serve accepts connections until ln is closed, as it is by Shutdown.
func (l *Listener) serve(ln net.Listener) {
	s := l.server
	defer context.AfterFunc(s.draining, func() { ln.Close() })()
	var accepts ratelimit.Limiter
	for began := time.Now(); ; {
		socket, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil { // out of descriptors, most likely
			s.Log.Warn("cannot accept a Kafka connection", "err", err)
			if !s.pause(time.Second) {
				return
			}
			continue
		}
		rate, now := int64(s.Admission.Defaults().AcceptRate), mem.Now{Mono: time.Since(began)}
		accepts.Set(rate, max(rate/10, 1))
		accepts.Take(now, 1)
		if wait := accepts.Wait(now); wait > 0 {
			s.pause(wait) // register notices a shutdown
		}
		if !l.register() {
			l.countRejection()
			socket.Close()
			continue
		}
		go func() {
			defer l.unregister()
			defer socket.Close()
			defer context.AfterFunc(s.draining, func() { socket.SetReadDeadline(time.Now()) })()
			defer context.AfterFunc(l.current.Load().ended, func() { socket.Close() })()
			if l.secure != nil {
				encrypted := transport.ServerTLS(socket, l.secure(), s.buffers, ioTimeout, s.handshakes)
				defer encrypted.Close()
				l.ServeConn(encrypted)
			} else {
				l.ServeConn(socket)
			}
		}()
	}
}

// ServeConn serves requests until the connection must end. The caller closes the socket.
func (l *Listener) ServeConn(socket net.Conn) {
	s := l.server
	endLogin, ok := l.beginLogin(socket)
	if !ok {
		l.countRejection()
		return
	}
	defer endLogin()
	c, err := s.accept(l, socket)
	if err == nil {
		defer c.login.auth.Close()
		defer c.fetch.fetches.Close()
		defer c.produce.sequences.close()
		defer c.shares.close()
		defer c.produce.pipeline.results.close()
		cut, cancel := context.WithCancel(s.closed)
		defer cancel()
		c.fetch.cut = cut
		if c.login.auth.NeedsLogin() {
			c.login.endLogin = endLogin
		} else {
			endLogin()
		}
		for err == nil {
			err = c.serveRequest()
		}
		c.in.reader.Release()
		if err != dataplane.ErrPanic { // after which a request may never complete
			c.produce.pipeline.await((*pipeline).empty)
		}
	}
	s.noteClose(l.name, socket.RemoteAddr(), err)
}

// register counts a connection, unless there are too many or the server stops.
func (l *Listener) register() bool {
	s := l.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit := s.Admission.Defaults().MaxConnections; s.draining.Err() != nil || limit > 0 && l.connections.Load() >= int64(limit) {
		return false
	}
	l.connections.Add(1)
	s.stats.connections.Add(1)
	s.conns.Add(1)
	return true
}

func (l *Listener) unregister() {
	l.connections.Add(-1)
	l.server.stats.connections.Add(-1)
	l.server.conns.Done()
}

// Shutdown stops reading requests and waits for the responses in progress. When
// ctx ends, it cuts the remaining connections.
func (s *Server) Shutdown(ctx context.Context) {
	s.mu.Lock()
	s.drain()
	s.mu.Unlock()
	go func() {
		s.conns.Wait()
		s.close()
	}()
	select {
	case <-s.closed.Done():
	case <-ctx.Done():
		s.close()
	}
}

// A lifetime ends the waits of a server's goroutines when it stops.
type lifetime struct {
	simulator        task.Simulator // nil in production
	draining, closed context.Context
}

// pause waits for d. It returns false if the server stops first.
func (l *lifetime) pause(d time.Duration) bool {
	if l.simulator != nil {
		return l.simulator.Sleep(d)
	}
	select {
	case <-time.After(d):
		return true
	case <-l.draining.Done():
		return false
	}
}
