package clustersim

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/wire"
)

// topics creates and deletes one name over and over. Every broker must know a
// topic once its creation is acknowledged, and no replica may outlive its topic.
type topics struct {
	c       *cluster
	client  *client
	busy    bool
	deleted []wire.TopicID
}

const churnTopic = "churn"

func newTopics(c *cluster) workload { return &topics{c: c, client: c.newClient()} }

func (w *topics) start() {
	w.c.every("topics", time.Second, func() {
		if !w.busy {
			w.busy = true
			w.c.createTopic(churnTopic, 1, nil, w.lookUp)
		}
	})
}

func (w *topics) lookUp(id wire.TopicID) {
	resp := new(wire.MetadataResponse)
	w.client.insist(&wire.MetadataRequest{Topics: []string{churnTopic}}, resp, func(err error) {
		if err != nil || resp.Topics[0].Code != wire.CodeOK {
			w.c.Violate("a broker denies an acknowledged topic: %v, %v", err, resp.Topics)
		}
		w.c.backOff(func() { w.delete(id) })
	})
}

func (w *topics) delete(id wire.TopicID) {
	w.client.insist(&wire.DeleteTopicRequest{Request: w.c.newID(), ID: id}, &wire.DeleteTopicResponse{}, func(err error) {
		if err != nil {
			w.c.Violate("delete a topic: %v", err)
		}
		w.c.Count("topic deleted")
		w.busy, w.deleted = false, append(w.deleted, id)
	})
}

func (w *topics) clientsWaiting() string {
	if w.busy {
		return "a topic is being created or deleted"
	}
	return ""
}

func (w *topics) unsettled() string {
	if w.busy {
		return w.clientsWaiting()
	}
	for _, n := range w.c.nodes {
		if _, err := n.fs.Stat(dataDir + "/topics/" + churnTopic + "/partition-0000/partition-manifest"); err == nil && !n.retired {
			return fmt.Sprintf("node %d keeps the files of a deleted topic", n.id)
		}
	}
	return ""
}

func (w *topics) check() {
	for _, id := range w.deleted {
		if w.c.image.TopicByID(id) != nil {
			w.c.Violate("deleted topic %d is back", id)
		}
	}
}
