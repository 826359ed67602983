package kafka

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/kafka/fetchsession"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A conn is one client connection: it reads each request and passes it to a handler. It
// and its handlers belong to the goroutine that reads.
type conn struct {
	*responder
	server  *Server
	in      *frameReader
	untimed int // requests since one was timed

	login    loginHandler
	produce  produceHandler
	fetch    fetchHandler
	shares   shareFetchHandler
	offsets  offsetHandler
	groups   groupHandler
	topics   topicHandler
	metadata metadataHandler
	configs  configHandler
	cluster  clusterHandler
}

// accept completes the TLS handshake, if there is one, and begins the login.
func (s *Server) accept(l *Listener, socket net.Conn) (*conn, error) {
	var state *tls.ConnectionState
	underlying := socket // closing it never blocks
	if secure, ok := socket.(*transport.TLSConn); ok {
		if err := s.handshake(secure); err == io.EOF {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("%w: TLS handshake: %w", errProtocol, err)
		}
		state, underlying = new(secure.State()), secure.Conn
	}
	login := s.Logins.AcceptUnder(l.policy, admission.DefaultTenant, socket.RemoteAddr().String(), state, func() { underlying.Close() })
	login.Gate = new(transport.Gate)
	login.Gone = func() bool { return transport.PeerClosed(underlying) }
	login.Introduce("kafka", "", "")
	return s.newConn(l, socket, login), nil
}

func (s *Server) handshake(secure *transport.TLSConn) error {
	deadline := time.Now().Add(loginTimeout)
	secure.SetDeadline(deadline)
	defer secure.SetDeadline(time.Time{})
	if err := s.draining.Err(); err != nil { // its deadline has just been replaced
		return err
	}
	first, err := secure.ReadPreamble()
	if err != nil {
		return err
	}
	return secure.Accept(first, deadline)
}

func (s *Server) newConn(l *Listener, nc net.Conn, login *auth.Conn) *conn {
	socket := transport.NewSocket(nc, ioTimeout)
	rq := &request{
		lifetime: &s.lifetime, unserved: &s.unserved, socket: socket, node: s.Node, now: s.Now, image: s.Image,
		log: s.Log, newID: s.NewID, listener: l,
	}
	rs := &responder{
		request: rq, out: frameWriter{socket: socket, gate: login.Gate, buffers: s.buffers, errors: &s.errors}, admission: s.Admission,
	}
	refused := func() { s.Admission.Refused(rq.caller, errMemory) }
	c := &conn{responder: rs, server: s, untimed: firstTimed()}
	c.in = &frameReader{
		lifetime: &s.lifetime, socket: socket, refused: refused, beforeWait: c.produce.endRound,
		idleTimeout: s.IdleTimeout, memory: s.Memory, buffers: s.buffers, largeFrames: s.largeFrames,
	}
	c.in.reader.Init(socket, s.buffers)
	c.in.reader.LimitBuffers()
	c.login = loginHandler{request: rq, out: &rs.out, auth: login}
	hints := &leaderHints{server: s, listener: l}
	c.produce = produceHandler{
		responder: rs, in: c.in, sequencesReused: &s.stats.sequencesReused,
		pipeline: s.newPipeline(socket), buffers: s.buffers, memory: s.Memory, data: s.Data,
		decoders: s.decoders, postpone: c.produce.round.postpone, sequences: firstSequences{budget: s.sequences},
		pacer: pacer{memory: s.pacedFrames}, hints: hints,
	}
	c.produce.pipeline.out.Gate = login.Gate
	c.fetch = fetchHandler{
		responder: rs, fetches: fetchsession.Session{Data: s.Data, Budget: s.sessions}, data: s.Data,
		buffers: s.buffers, hints: hints,
	}
	c.fetch.referrals.Listener = l.registered
	c.shares = shareFetchHandler{responder: rs, auth: login, data: s.Data, buffers: s.buffers, hints: hints}
	c.offsets = offsetHandler{request: rq, replicas: s.Replicas, data: s.Data}
	c.groups = groupHandler{request: rq, connection: s.accepted.Add(1)}
	c.topics = topicHandler{request: rq, defaultPartitions: s.DefaultPartitions, hasStore: s.HasStore}
	c.metadata = metadataHandler{
		request: rq, topics: &c.topics, replicas: s.Replicas, clusterID: s.clusterID, autoCreate: s.AutoCreate,
	}
	c.configs = configHandler{request: rq, topics: &c.topics, broker: &s.Config}
	c.cluster = clusterHandler{request: rq, clusterID: s.clusterID}
	return c
}

// serveRequest reads and serves one request. An error ends the connection.
func (c *conn) serveRequest() (err error) {
	defer c.in.releaseFrame()
	defer func() {
		c.body = nil // or it would keep the frame alive
		if p := recover(); p != nil {
			c.server.Log.Error("a Kafka request panicked", "panic", p, "stack", string(debug.Stack()))
			err = dataplane.ErrPanic
		}
	}()
	c.produce.roundOpen = false
	defer func() {
		if !c.produce.roundOpen {
			c.produce.endRound()
		}
	}()
	c.awaitQuota()
	frame, err := c.in.readFrame(c.login.frameLimit(), c.shares.lockedFor())
	if err != nil {
		return err
	}
	if c.login.bareTokens {
		return c.login.serveBareToken(frame)
	}
	if c.body, err = c.header.Parse(frame); err != nil {
		return fmt.Errorf("%w: request header: %w", errProtocol, err)
	}
	key := c.header.Key
	c.watch = c.observe()
	ready := (*pipeline).empty
	if key == protocol.Produce {
		ready = (*pipeline).hasSpace
	}
	if err := c.produce.pipeline.await(ready); err != nil {
		return err
	}
	r := c.server.routes[key]
	if r == nil || !c.header.Supported() {
		return c.unsupported()
	}
	r.requests.Add(1)
	c.listener.requests.Add(1)
	if !precedesLogin(key) {
		if err := c.login.identify(); err != nil {
			return err
		}
		c.caller.SetClient(c.header.ClientID)
		if c.shares.lockedUntil != 0 && key != protocol.ShareFetch && key != protocol.ShareAcknowledge {
			c.login.auth.Spare(0) // no other handler notices that the token expires while it waits
			defer c.login.auth.Spare(c.shares.lockedUntil)
		}
	}
	if key != protocol.Produce { // which knows whether its client awaits a response
		if c.abandoned() && !c.outlivesClient() {
			return nil // writes with acks=0 may follow
		}
		c.chargeQuotas(len(frame))
	}
	c.ops, c.confirmed = c.server.Ops.Begin(c.closed, c.caller, r.op), false
	c.watch.admitted()
	c.out.failed = false
	err = r.serve(c)
	if err != nil && c.out.failed && !precedesLogin(key) && c.peerClosed() {
		return nil // a commit may follow
	}
	return err
}

// abandoned reports whether the client has left since it sent the current request. A fetch
// changes nothing, so it is worth the system call only after a pause or with requests behind it.
func (c *conn) abandoned() bool {
	if c.header.Key == protocol.Fetch && c.quota.paused == 0 && c.in.reader.Buffered() == 0 {
		return c.gone
	}
	return c.peerClosed()
}

// outlivesClient reports whether the current request counts although its client has left: it is
// one that a client sends as it exits, and can undo nothing that another connection has done since.
func (c *conn) outlivesClient() bool {
	switch c.header.Key {
	case protocol.OffsetCommit, protocol.ShareAcknowledge:
		return !c.produce.dropped // else the input would be done, and its output lost
	case protocol.EndTxn: // in V1 the next transaction has the same epoch, so this could end half of it
		return c.txnProtocol() == txn.V2 && !c.produce.dropped
	case protocol.LeaveGroup:
		var req protocol.LeaveGroupRequest
		byInstance := func(m protocol.LeavingMember) bool { return m.Member == "" } // which may have joined again
		return c.decode(&req) == nil && !slices.ContainsFunc(req.Members, byInstance)
	}
	return false
}

// unsupported does what Kafka does: only ApiVersions has a response that every
// client can read, in version 0. Anything else closes the connection.
func (c *conn) unsupported() error {
	h := c.header
	if h.Key != protocol.APIVersions {
		c.logUnserved(fmt.Sprintf("%s version %d", h.Key.Name(), h.Version))
		return errUnserved
	}
	// Given all APIs, franz-go would not ask again, and so would miss the features, which version 0 lacks.
	own := protocol.VersionRange{Key: h.Key, Max: protocol.APIs[h.Key].MaxVersion}
	h.Version = 0
	return c.out.respond(h, &protocol.APIVersionsResponse{Code: protocol.UnsupportedVersion, APIs: []protocol.VersionRange{own}})
}
