package kafkasource

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A cannedSocket answers every request with the same body.
type cannedSocket struct {
	net.Conn
	body   []byte
	unread bytes.Buffer
}

func (s *cannedSocket) Write(request []byte) (int, error) {
	s.unread.Write(slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(4+len(s.body))), request[8:12]))
	s.unread.Write(s.body)
	return len(request), nil
}

func (s *cannedSocket) Read(p []byte) (int, error)     { return s.unread.Read(p) }
func (*cannedSocket) SetReadDeadline(time.Time) error  { return nil }
func (*cannedSocket) SetWriteDeadline(time.Time) error { return nil }
func (*cannedSocket) Close() error                     { return nil }

var testPool = mem.NewPool("test")

func cannedConn(version int16, body []byte) *Conn {
	c := newConn(context.Background(), &cannedSocket{body: body}, rpc.DialOptions{Pool: testPool}, new(Topics))
	for key, api := range protocol.APIs {
		c.versions[key] = min(max(version, api.MinVersion), api.MaxVersion)
	}
	return c
}

func FuzzResponses(f *testing.F) {
	for _, m := range []any{
		&protocol.MetadataResponse{Brokers: []protocol.Broker{{}}, Topics: []protocol.TopicMetadata{{Name: "t", Partitions: []protocol.PartitionMetadata{{}}}}},
		&protocol.ReceivedFetch{Topics: []protocol.FetchTopic[protocol.ReceivedRecords]{{Name: "t", Partitions: []protocol.ReceivedRecords{{HighWatermark: 1, Records: data(0, "a")}}}}},
		&protocol.OffsetFetchResponse{Topics: []protocol.OffsetTopic[protocol.Committed]{{Name: "t", Partitions: []protocol.Committed{{}}}}},
	} {
		f.Add(int16(5), protocol.Marshal(m, protocol.Format{Version: 5}))
	}
	f.Fuzz(func(t *testing.T, version int16, body []byte) {
		c := cannedConn(version, body)
		id := c.topics.add(topic{name: "t"})
		if r, err := c.Fetch([]Position{{ID: wire.PartitionID{Topic: id}, Epoch: 1, Copied: 1}}, 1, 0); err == nil {
			r.Release()
		}
		for _, req := range []wire.Message{&wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: id}}}, &wire.OffsetFetchRequest{},
			&wire.DescribeTopicsRequest{}, &wire.FindCoordinatorRequest{}, &wire.ListGroupsRequest{}, &wire.MetadataRequest{All: true}} {
			c.translate(req, req.API().NewResponse())
		}
		c.Usage()
		c.Sizes()
		c.logIn(&wire.Credentials{User: "u", Password: "p"})
		c.negotiate()
	})
}

// Groups that no broker can list must not pass for absent.
func TestOfflineOffsetsPartition(t *testing.T) {
	m := &protocol.MetadataResponse{Brokers: []protocol.Broker{{}}, Topics: []protocol.TopicMetadata{{Name: offsetsTopic, Partitions: []protocol.PartitionMetadata{{Leader: -1}}}}}
	err := cannedConn(5, protocol.Marshal(m, protocol.Format{Version: 5})).groupCoordinators(new(wire.FindCoordinatorResponse))
	if !errors.Is(err, wire.CodeCoordinatorUnavailable) {
		t.Fatal(err)
	}
}

// Only with its records can an oversized batch be named and split.
func TestOversizedResponseIsRead(t *testing.T) {
	partitions := []protocol.ReceivedRecords{{HighWatermark: 1, Records: make([]byte, maxResponseBytes)}}
	topics := []protocol.FetchTopic[protocol.ReceivedRecords]{{Name: "t", Partitions: partitions}}
	m := &protocol.ReceivedFetch{Topics: topics}
	c := cannedConn(5, protocol.Marshal(m, protocol.Format{Version: 5}))
	c.cluster[0] = 1
	r, err := c.Fetch([]Position{{ID: wire.PartitionID{Topic: c.topics.add(topic{name: "t"})}}}, 1, 0)
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Results[0]; len(got.Records) != maxResponseBytes {
		t.Errorf("got %d bytes and %v, want %d", len(got.Records), got.Err, maxResponseBytes)
	}
}
