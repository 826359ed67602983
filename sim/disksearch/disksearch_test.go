package disksearch_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestFindsCompressedText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ok := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		cluster, text := testcluster.Start(t, 1), strings.Repeat("a text that shrinks ", 20)
		c, err := client.New(client.Options{Servers: cluster.Addrs(), Dialer: cluster.Net})
		ok(err)
		defer c.Close()
		_, err = c.CreateTopic(t.Context(), client.TopicSpec{Name: "t", Partitions: 1})
		ok(err)
		p, err := c.NewProducer(client.ProducerOptions{Codec: wire.Zstd})
		ok(err)
		_, err = p.Produce(t.Context(), client.Record{Topic: "t", Value: []byte(text)})
		ok(err)
		if names := disksearch.Holders(cluster.Disk(1), text); !slices.Contains(names, "/data/topics/t/partition-0000/00000000000000000000.log") {
			t.Errorf("the text is found in %q", names)
		}
		if names := disksearch.Holders(cluster.Disk(1), text+"!"); names != nil {
			t.Errorf("another text is found in %q", names)
		}
	})
}
