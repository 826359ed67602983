package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire/peer"
)

// evidence gives the figures behind each fault of a demotion.
func (v *view) evidence(s *session, m coord.Demotion) string {
	var all []string
	if m.Slow {
		all = append(all, cmp.Or(s.slow.evidence, fmt.Sprintf("it was found slow %v ago", elapsed(s.slow.since))))
	}
	for _, node := range m.Peers {
		if other := v.session(node); other != nil {
			all = appendBrokenLink(appendBrokenLink(all, s, other), other, s)
		}
	}
	if m.NoClients {
		voters := v.countSessions(func(p *session) bool { return p.serving() && slices.Contains(p.report.NoClientPort, s.Node) })
		all = append(all, fmt.Sprintf("%d of %d voters could not connect for at least %v", voters, len(v.voters), elapsed(clientPortTicks)))
		for _, p := range s.clientPorts {
			if name, forKafka := p.KafkaName(); forKafka && p.blocked {
				all = append(all, fmt.Sprintf("its Kafka listener %s at %s is unreachable", name, p.Addr))
			}
		}
	}
	for _, dir := range s.Dirs {
		if slices.Contains(m.Dirs, dir.ID) {
			all = append(all, s.dirEvidence(dir))
		}
	}
	return strings.Join(all, "; ")
}

func appendBrokenLink(all []string, from, to *session) []string {
	ticks := from.broken[to.Node]
	if ticks == 0 {
		return all
	}
	missing, before := "replication response", redialTicks
	if from.misses(to.Node) {
		missing, before = "heartbeat", from.timeout
	}
	return append(all, fmt.Sprintf("node %d has had no %s from node %d for at least %v", from.Node, missing, to.Node, elapsed(before+ticks)))
}

func (s *session) dirEvidence(dir coord.BrokerDir) string {
	if stall := stallOf(s.report.Stalls, dir.ID); stall > 0 {
		return fmt.Sprintf("%q has been stalled for %v", dir.Path, stall.Round(TickInterval))
	}
	wait := duration(s.report.DiskWaitMicros).Round(time.Millisecond)
	space := "takes no writes"
	if i := slices.IndexFunc(s.report.Dirs, func(d peer.DirReport) bool { return d.ID == dir.ID }); i >= 0 {
		space = fmt.Sprintf("last had %d of %d MiB free", s.report.Dirs[i].Free>>20, s.report.Dirs[i].Total>>20)
	}
	return fmt.Sprintf("%q %s, and the oldest disk operation has waited %v", dir.Path, space, wait)
}
