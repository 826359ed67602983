package broker

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Metric returns one sample of a broker's metrics.
func Metric(t *testing.T, b *Broker, name, labels string) float64 {
	t.Helper()
	return valueOf(t, scraped(t, b), name, labels)
}

func (b *Broker) FetchedBytes() int64 { return b.data.Stats().FetchedBytes }

// HTTPHandler returns what serves a broker's http address.
func HTTPHandler(b *Broker) http.Handler { return newView(b) }

// Requests counts the requests of one API that a broker has received.
func Requests(b *Broker, api wire.API) (n float64) {
	var text strings.Builder
	w := metrics.NewWriter(&text)
	b.native.WriteMetrics(w)
	w.Flush()
	_, rest, _ := strings.Cut(text.String(), fmt.Sprintf("teralog_requests_total{api=%q} ", api))
	fmt.Sscan(rest, &n) // absent while it is 0
	return n
}

// Publish commits a command without any check.
func Publish(b *Broker, cmd coord.Command) error {
	done := make(chan error, 1)
	b.node.Publish(cmd, func(err error) { done <- err })
	return <-done
}

// RelayedIsSuperuser reports how a broker sees the sender of a relayed request.
func RelayedIsSuperuser(b *Broker, identity string) bool {
	who, err := b.logins.Relayed(identity, "")
	return err == nil && who.Superuser
}
