package kafka

import (
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
)

// errUnserved closes a connection after logUnserved has logged the reason.
var errUnserved = fmt.Errorf("%w: the request is not served", errProtocol)

// notServed logs and returns the refusal of something that Kafka has and Teralog lacks.
func (rq *request) notServed(code protocol.Code, format string, args ...any) error {
	what := fmt.Sprintf(format, args...)
	rq.logUnserved(what)
	return errorf(code, "Teralog does not serve %s", what)
}

// logUnserved logs a refusal once for each client name, since clients often hide it.
func (rq *request) logUnserved(what string) { rq.logOnce(what, what) }

// logOnce is logUnserved for a kind of refusal whose details must not use up the notices.
func (rq *request) logOnce(kind, what string) {
	client := fmt.Sprintf("%.128s", rq.header.ClientID)
	if rq.unserved.first(client, kind, time.Now()) {
		rq.log.Warn("a Kafka client asked for something that is not served", "what", what, "client", client, "software", rq.software, "remote", rq.socket.RemoteAddr())
	}
}

// maxNotices bounds the notices of one hour, since clients choose their names.
const maxNotices = 1024

// notices remembers what has been logged. It forgets only when it is full.
type notices struct {
	mu    sync.Mutex
	seen  map[[2]string]bool
	since time.Time
}

func (n *notices) first(client, what string, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seen == nil || len(n.seen) == maxNotices && now.Sub(n.since) >= time.Hour {
		n.seen, n.since = map[[2]string]bool{}, now
	}
	key := [2]string{client, what}
	if n.seen[key] || len(n.seen) == maxNotices {
		return false
	}
	n.seen[key] = true
	return true
}
