package ops

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backup"
	"github.com/teralog/teralog/broker/internal/job/mirror/export"
	"github.com/teralog/teralog/broker/internal/ops/activity"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/broker/internal/ops/overrides"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// PeerTable holds the services' operations on the peer listener, to which no quota or ACL
// applies. Package node serves consensus and replication, which begin before any service exists.
var PeerTable = []*Operation{
	{Name: "peer.fetch", native: byListener(wire.APIFetch)},
	{Name: "peer.offsets", native: byListener(wire.APIListOffsets)},
	{Name: "peer.lag", native: byListener(peer.APIPartitionLag)},
	{Name: "peer.flush-audit", native: byListener(wire.APIReadAudit)},
	{Name: "peer.audit.copy", native: viaPeer(trail, (*audit.Trail).StoreCopies)},
	{Name: "peer.audit.resend", native: viaPeer(trail, (*audit.Trail).ReplaceCopy)},
	{Name: "peer.audit.find", native: viaPeer(trail, (*audit.Trail).FindCopy)},
	{Name: "peer.backlog", native: viaPeer(groups, groupHandlers.exchangeBacklog)},
	{Name: "peer.readers", Level: feature.SafeTopicDefaults, native: viaPeer(groups, groupHandlers.slowestReaders)},
	{Name: "peer.give-way", Level: feature.SafeTopicDefaults, native: handle(giveWay)},
	{Name: "peer.sizes", native: handle(serveSizes)},
	{Name: "peer.changes", native: handle(serveChanges)},

	// Transactions and delays.
	{Name: "peer.txn.join", native: viaPeer(txns, txnHandlers.join)},
	{Name: "peer.txn.flush", native: viaPeer(txns, txnHandlers.flush)},
	{Name: "peer.txn.markers", native: viaPeer(txns, txnHandlers.writeMarkers)},
	{Name: "peer.txn.resolve", native: viaPeer(txns, txnHandlers.resolve)},
	{Name: "peer.txn.abort", native: via(txns, txnHandlers.abort)},
	{Name: "peer.delay.release", native: viaPeer(delays, (*coordinators.Delays).Release)},
	{Name: "peer.delay.cancel", native: viaPeer(delays, (*coordinators.Delays).CancelHere)},
	{Name: "peer.delay.cancel-keys", native: viaPeer(delays, (*coordinators.Delays).CancelInShard)},
	{Name: "peer.delay.scrub", native: viaPeer(delays, (*coordinators.Delays).Scrub)},
	{Name: "peer.delay.await", native: viaPeer(delays, (*coordinators.Delays).Await)},

	// Mirrors.
	{Name: "peer.mirror.offsets", native: handle(commitMirrored)},
	{Name: "peer.mirror.delays", native: viaPeer(delays, (*coordinators.Delays).Import)},
	{Name: "peer.mirror.drop-delays", native: viaPeer(delays, (*coordinators.Delays).Drop)},
	{Name: "peer.mirror.cut", native: viaPeer(itself, (*Services).cutForPeer)},
	{Name: "peer.mirror.describe", native: viaPeer(itself, (*Services).describeLocalMirrors)},
	{Name: "peer.mirror.final", native: viaPeer(mirrored, (*export.Source).ServeFinal)},

	// The states and dead letters of share groups.
	{Name: "peer.share.load", native: viaPeer(shares, (*coordinators.Shares).Load)},
	{Name: "peer.share.save", native: viaPeer(shares, (*coordinators.Shares).Save)},
	{Name: "peer.share.resume", native: viaPeer(shares, (*coordinators.Shares).ServeResume)},
	{Name: "peer.share.letters", native: viaPeer(shares, (*coordinators.Shares).AppendLetters)},
	{Name: "peer.share.trim", native: viaPeer(shares, (*coordinators.Shares).TrimRetries)},
	{Name: "peer.share.offsets", native: via(groups, groupHandlers.fetchOffsets)},
	{Name: "peer.txn.init", native: via(txns, txnHandlers.init)},
	{Name: "peer.txn.end", native: via(txns, txnHandlers.end)},

	// This broker's part of an administrative request.
	{Name: "peer.status", native: viaPeer(local, (*admin.Local).Status)},
	{Name: "peer.health", native: viaPeer(local, (*admin.Local).Health)},
	{Name: "peer.events", native: viaPeer(local, (*admin.Local).Events)},
	{Name: "peer.compact", native: viaPeer(logs, (*admin.Logs).CompactFollower)},
	{Name: "peer.purge", native: viaPeer(logs, (*admin.Logs).PurgeReplica)},
	{Name: "peer.backup", native: viaPeer(backups, (*backup.Service).ServePeer)},
	{Name: "peer.measure", native: viaJSON(traffic, (*activity.Service).MeasureLocal), actions: []any{manageapi.Measure}},
	{Name: "peer.settings", native: viaJSON(settings, (*overrides.Service).ListLocal), actions: []any{manageapi.ListSettings}},

	// For the console of another broker.
	{Name: "peer.relay", native: byListener(wire.APIManage), actions: []any{manageapi.Relay}},
	{Name: "peer.overview", native: viaJSON(reporter, (*monitor.Reporter).ServeOverview), actions: []any{manageapi.Overview}},
	{Name: "peer.group.list", native: via(groups, groupHandlers.list)},
	{Name: "peer.group.describe", native: via(groups, groupHandlers.describe)},
	{Name: "peer.group.details", native: viaJSON(groups, groupHandlers.details), actions: []any{manageapi.GroupDetails}},
	{Name: "peer.txn.list", native: viaPeer(txns, txnHandlers.listForPeer)},
}

var byPeerRequest = indexRequests(PeerTable)

// ServePeer is Serve for a request of another broker.
func (s *Services) ServePeer(req wire.Message, reply Reply) {
	key := selector{api: req.API()}
	if m, ok := req.(*wire.ManageRequest); ok {
		key.action = m.Action
	}
	op := byPeerRequest[key]
	switch {
	case op == nil:
		reply(nil, unknownAction(key.action))
	case op.requireLevel(s.Node.Image()) == nil:
		op.native.serve(s, nil, req, reply)
	default: // the sender may have newer metadata
		s.Node.Barrier(func(err error) {
			s.resume(cmp.Or(err, op.requireLevel(s.Node.Image())), reply, func() { op.native.serve(s, nil, req, reply) })
		})
	}
}

// viaPeer is via for a method that only brokers call.
func viaPeer[S any, R wire.Message](service func(*Services) S, method func(S, R, Reply)) handler {
	return handle(func(s *Services, _ *admission.Caller, req R, reply Reply) { method(service(s), req, reply) })
}

// commitMirrored needs current metadata. Offsets that are stored with a leader epoch from
// before a failback would be taken for void ones.
func commitMirrored(s *Services, _ *admission.Caller, req *wire.OffsetCommitRequest, reply Reply) {
	s.Node.Barrier(func(err error) { s.resume(err, reply, func() { groups(s).commitMirrored(req, reply) }) })
}

func serveSizes(s *Services, _ *admission.Caller, req *peer.SizesRequest, reply Reply) {
	reply(s.Tenants.Sizes(req), nil)
}

func (h groupHandlers) slowestReaders(req *peer.SlowestReadersRequest, reply Reply) {
	h.groups.SlowestReaders(req, func(resp *peer.SlowestReadersResponse, err error) { reply(resp, err) })
}

func giveWay(s *Services, _ *admission.Caller, req *peer.GiveWayRequest, reply Reply) {
	s.Backlogs.Waits.GiveWay(req.Partitions)
	reply(&peer.GiveWayResponse{}, nil)
}

func serveChanges(s *Services, _ *admission.Caller, req *peer.ChangesRequest, reply Reply) {
	s.Coordinators.Changes.Serve(req, func(resp *peer.ChangesResponse) { reply(resp, nil) })
}
