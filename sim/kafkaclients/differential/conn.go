package differential

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// patience bounds every wait; it is reached only by a failure.
const patience = 20 * time.Second

var (
	errClosed = errors.New("closed")
	errSilent = errors.New("no response")
)

// An Endpoint is a listener, and the SCRAM-SHA-256 login for it if User is set.
type Endpoint struct{ Addr, User, Password string }

// A conn is a connection with one request in flight. It uses franz-go's codec,
// which is independent of ours, and dials again after the broker has closed it.
type conn struct {
	Endpoint
	clientID string
	socket   net.Conn
}

func (c *conn) close() {
	if c.socket != nil {
		c.socket.Close()
		c.socket = nil
	}
}

func (c *conn) write(req kmsg.Request) (err error) {
	if c.socket == nil {
		if c.socket, err = net.DialTimeout("tcp", c.Addr, patience); err != nil {
			return err
		}
		if err := c.logIn(); err != nil {
			c.close()
			return fmt.Errorf("log in: %w", err)
		}
	}
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID)).AppendRequest(nil, req, 1)
	c.socket.Write(frame) // the next read reports a failure
	return nil
}

func (c *conn) logIn() error {
	if c.User == "" {
		return nil
	}
	mechanism := scram.Auth{User: c.User, Pass: c.Password}.AsSha256Mechanism()
	if _, err := c.roundTrip(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}); err != nil {
		return err
	}
	session, token, err := mechanism.Authenticate(context.Background(), c.Addr)
	for done := false; !done && err == nil; {
		var resp kmsg.Response
		if resp, err = c.roundTrip(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: token}); err != nil {
			return err
		}
		challenge := resp.(*kmsg.SASLAuthenticateResponse)
		if err := kerr.ErrorForCode(challenge.ErrorCode); err != nil {
			return err
		}
		done, token, err = session.Challenge(challenge.SASLAuthBytes)
	}
	return err
}

func (c *conn) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	if err := c.write(req); err != nil {
		return nil, err
	}
	c.socket.SetReadDeadline(time.Now().Add(patience))
	resp, err := readResponse(c.socket, req)
	if err != nil {
		c.close()
	}
	return resp, err
}

func readResponse(socket net.Conn, req kmsg.Request) (kmsg.Response, error) {
	var size uint32
	err := binary.Read(socket, binary.BigEndian, &size)
	frame := make([]byte, size)
	if err == nil {
		_, err = io.ReadFull(socket, frame)
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return nil, errSilent
	} else if err != nil {
		return nil, errClosed
	}
	header := 4
	if req.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		header++ // no tagged fields
	}
	resp := req.ResponseKind()
	if err := resp.ReadFrom(frame[min(header, len(frame)):]); err != nil {
		return nil, fmt.Errorf("malformed: %w", err)
	}
	return resp, nil
}
