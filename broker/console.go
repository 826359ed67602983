package broker

import (
	"cmp"
	"io"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// consoleService lets the consoles of other brokers read the partitions led here.
func (b *Broker) consoleService() (service, error) {
	return service{
		peer: map[wire.API]func(*wire.Call){
			wire.APIFetch:       func(c *wire.Call) { b.fetchAs(nil, c) },
			wire.APIListOffsets: func(c *wire.Call) { b.listOffsetsAs(nil, c) },
		},
		routes: []console.Route{
			console.TextRoute("/metrics", "text/plain; version=0.0.4; charset=utf-8", b.writeMetrics),
			console.TextRoute("/config", "text/plain; charset=utf-8", func(w io.Writer) error { return writeSettings(w, b.config.InForce()) }),
		},
	}, nil
}

// consoleView returns what the HTTP server may see of b.
func (b *Broker) consoleView() *console.Broker {
	c := &b.config
	view := &console.Broker{
		Node: c.Node, Cluster: b.Cluster(), StartTook: b.took, Records: c.HTTPRecords, Profiles: c.HTTPPprof,
		Watermarks: admission.Watermarks(c.Disk), ScrubRate: c.ScrubRate,
		Data: b.data, Set: b.set, Server: b.server, Events: &b.events, Peers: b.net,
		Readiness: b.readiness, Assigned: b.partitions, Offline: b.offline, Recovery: b.Recovery, Notes: b.replicas.Notes, Describe: b.awaitDescriptions,
		Address: func() string {
			return cmp.Or(b.listenerAddr(c.Node, coord.ListenerClient), b.listenerAddr(c.Node, coord.ListenerTLS))
		},
		Dirs: func() (dirs []console.Dir) {
			b.eachDir(func(path string, d *storage.Dir) {
				dirs = append(dirs, console.Dir{Path: path, Open: d, Err: dirError(d)})
			})
			return dirs
		},
		Authorize: b.authorizeHTTP,
	}
	for _, s := range b.services {
		view.Features = append(view.Features, s.routes...)
	}
	return view
}

func (b *Broker) awaitDescriptions(topics []*coord.Topic) []wire.TopicDescription {
	if len(topics) == 0 {
		return nil
	}
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	done := make(chan []wire.TopicDescription, 1)
	b.describeTopics(b.Image(), names, func(all []wire.TopicDescription) { done <- all })
	return <-done
}
