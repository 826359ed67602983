package integration

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/auth/bearer"
	"github.com/teralog/teralog/internal/testkit/testidp"
)

// A kafkaSession sends single requests to the Kafka listener.
type kafkaSession struct {
	signOnRig
	socket net.Conn
}

func (r signOnRig) kafka() kafkaSession {
	socket, err := r.Net.DialContext(r.t.Context(), "tcp", "node1:9092")
	r.want(nil, err)
	r.t.Cleanup(func() { socket.Close() })
	return kafkaSession{r, socket}
}

func (k kafkaSession) send(h protocol.Header, req any) error {
	var e protocol.Encoder
	e.Request(h, req)
	_, err := k.socket.Write(e.Bytes)
	return err
}

func (k kafkaSession) call(key protocol.Key, req, resp any) error {
	h := protocol.Header{Key: key, Version: 1}
	var size uint32
	if err := errors.Join(k.send(h, req), binary.Read(k.socket, binary.BigEndian, &size)); err != nil {
		return err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(k.socket, frame)
	return errors.Join(err, protocol.DecodeResponse(frame, h, resp))
}

func (k kafkaSession) handshake(mechanism string, want protocol.Code) {
	k.t.Helper()
	var resp protocol.SASLHandshakeResponse
	if err := k.call(protocol.SASLHandshake, &protocol.SASLHandshakeRequest{Mechanism: mechanism}, &resp); err != nil || resp.Code != want {
		k.t.Errorf("handshake for %s: got %+v, %v; want code %d", mechanism, resp, err, want)
	}
}

func (k kafkaSession) authenticate(token string, want protocol.Code, session time.Duration) {
	k.t.Helper()
	var resp protocol.SASLAuthenticateResponse
	err := k.call(protocol.SASLAuthenticate, &protocol.SASLAuthenticateRequest{Token: []byte(bearer.Message(token))}, &resp)
	if short := session - time.Duration(resp.SessionMillis)*time.Millisecond; err != nil || resp.Code != want || short < 0 || short > time.Second {
		k.t.Errorf("got %+v, %v; want code %d and a session of %v", resp, err, want, session)
	}
}

func (k kafkaSession) logIn(token string, session time.Duration) kafkaSession {
	k.t.Helper()
	k.handshake("OAUTHBEARER", protocol.OK)
	k.authenticate(token, protocol.OK, session)
	return k
}

func TestTokensOnTheKafkaListener(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		metadata := func(k kafkaSession) error {
			return k.call(protocol.Metadata, new(protocol.MetadataRequest), new(protocol.MetadataResponse))
		}
		token := r.idp.Token("ann", nil, nil)
		idle, deaf, renewed := r.kafka().logIn(token, tokenLifetime), r.kafka().logIn(token, tokenLifetime), r.kafka().logIn(token, tokenLifetime)
		blocked := make(chan time.Duration)
		go func(began time.Time) {
			for deaf.send(protocol.Header{Key: protocol.APIVersions}, new(protocol.APIVersionsRequest)) == nil {
			}
			blocked <- time.Since(began)
		}(time.Now())

		long := r.idp.Token("ann", inAnHour(), nil)
		renewed.handshake("SCRAM-SHA-256", protocol.IllegalSASLState)
		renewed.authenticate(long, protocol.IllegalSASLState, 0)
		renewed.logIn(long, time.Hour)
		if d := <-blocked; (d - tokenLifetime).Abs() > sweepSlack {
			r.t.Errorf("a client that never reads stayed for %v", d)
		}
		time.Sleep(sweepSlack)
		r.wantExpired(2)
		if metadata(idle) == nil {
			r.t.Error("an expired connection is served")
		}
		r.want(nil, metadata(renewed))

		renewed.handshake("OAUTHBEARER", protocol.OK)
		renewed.authenticate(r.idp.Token("bob", nil, nil), protocol.SASLAuthenticationFailed, 0)
		if metadata(renewed) == nil {
			r.t.Error("a connection is served after a failed renewal")
		}
		r.kafka().logIn(r.idp.Token("josé", testidp.Claims{"roles": groupIDs()}, nil), tokenLifetime)
		late := r.kafka()
		late.handshake("OAUTHBEARER", protocol.OK)
		late.authenticate(token, protocol.SASLAuthenticationFailed, 0)
	}, func(c *broker.Config, _ *broker.Env) { c.KafkaListen = "node1:9092" })
}
