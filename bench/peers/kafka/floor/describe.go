package main

import (
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxVersions lists the APIs served. These versions name topics, so the floor needs no topic ids.
var maxVersions = map[kmsg.Key]int16{
	kmsg.Produce: 9, kmsg.Fetch: 12, kmsg.ListOffsets: 5, kmsg.Metadata: 9, kmsg.ApiVersions: 3, kmsg.InitProducerID: 2,
}

// describe responds to the requests that set a client up.
func (c config) describe(request kmsg.Request) kmsg.Response {
	response := request.ResponseKind()
	switch r := response.(type) {
	case *kmsg.ApiVersionsResponse:
		for key, version := range maxVersions {
			r.ApiKeys = append(r.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: version})
		}
	case *kmsg.MetadataResponse:
		r.ControllerID = 0
		for node, server := range c.servers {
			address := must(netip.ParseAddrPort(server))
			r.Brokers = append(r.Brokers, kmsg.MetadataResponseBroker{NodeID: int32(node), Host: address.Addr().String(), Port: int32(address.Port())})
		}
		for _, asked := range request.(*kmsg.MetadataRequest).Topics {
			r.Topics = append(r.Topics, c.describeTopic(asked.Topic))
		}
	case *kmsg.ListOffsetsResponse:
		for _, asked := range request.(*kmsg.ListOffsetsRequest).Topics {
			t := kmsg.ListOffsetsResponseTopic{Topic: asked.Topic}
			for _, p := range asked.Partitions {
				t.Partitions = append(t.Partitions, kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: 0})
			}
			r.Topics = append(r.Topics, t)
		}
	case *kmsg.InitProducerIDResponse:
		r.ProducerID = 1
	}
	return response
}

func (c config) describeTopic(name *string) kmsg.MetadataResponseTopic {
	t, all := kmsg.MetadataResponseTopic{Topic: name}, []int32{0, 1, 2}
	for n := range int32(c.partitions) {
		t.Partitions = append(t.Partitions, kmsg.MetadataResponseTopicPartition{Partition: n, Leader: n % replicas, Replicas: all, ISR: all})
	}
	return t
}
