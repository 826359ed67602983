package native

import (
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/wire"
)

// clientHandlers lists the requests of the client listeners. Each needs a rule in
// package access.
func (s *Server) clientHandlers() node.Handlers {
	groups, txns := groupHandlers{s.Coordinators.Groups}, txnHandlers{s.Coordinators.Txns}
	delays, mirrors := s.Coordinators.Delays, mirrorHandlers{s.Mirrors, s.Topics}
	return node.Handlers{
		wire.APIAuthenticate: s.authenticate,
		wire.APIMetadata:     s.metadata,
		wire.APIInitProducer: handle(s, s.initProducer),
		wire.APIProduce:      s.produce,
		wire.APIFetch:        s.fetch,
		wire.APIListOffsets:  s.listOffsets,
		wire.APITrim:         s.trim,

		wire.APIFindCoordinator: s.findCoordinator,
		wire.APIJoinGroup:       handle(s, groups.join),
		wire.APISyncGroup:       handle(s, groups.sync),
		wire.APIGroupHeartbeat:  handle(s, groups.heartbeat),
		wire.APILeaveGroup:      handle(s, groups.leave),
		wire.APIOffsetCommit:    handle(s, groups.commitOffsets),
		wire.APIOffsetFetch:     handle(s, groups.fetchOffsets),
		wire.APIListGroups:      handle(s, groups.list),
		wire.APIDescribeGroup:   handle(s, groups.describe),
		wire.APIDeleteGroup:     handle(s, groups.delete),

		wire.APIInitTxn:         handle(s, txns.init),
		wire.APIEndTxn:          handle(s, txns.end),
		wire.APITxnOffsetCommit: handle(s, txns.commitOffsets),
		wire.APIListTxns:        handle(s, txns.list),
		wire.APIAbortTxn:        handle(s, txns.abort),

		wire.APISchedule:     handle(s, delays.Schedule),
		wire.APICancelDelay:  handle(s, delays.Cancel),
		wire.APIListDelays:   handle(s, delays.List),
		wire.APIExportDelays: handle(s, delays.Export),

		wire.APIAlterMirror:     handle(s, mirrors.alter),
		wire.APIDescribeMirrors: handle(s, mirrors.describe),
		wire.APICheckMirror:     handle(s, s.Mirrors.Check),
		wire.APIMirrorHold:      handle(s, mirrors.hold),
		wire.APIMirrorFetch:     handle(s, s.Mirrors.ServeFetch),

		wire.APICreateTopic:    s.createTopic,
		wire.APIDeleteTopic:    s.deleteTopic,
		wire.APIDescribeTopics: handle(s, s.Topics.Describe),
		wire.APIAlterTopic:     handle(s, s.Cluster.AlterTopic),
		wire.APICompact:        handle(s, s.Logs.Compact),
		wire.APIPurge:          handle(s, s.Logs.Purge),
		wire.APIDescribeTier:   handle(s, s.Logs.DescribeTier),
		wire.APIRestoreTopic:   handle(s, s.Logs.RestoreTopic),
		wire.APISkipDamage:     handle(s, s.Damage.Skip),
		wire.APIBackup:         handle(s, s.Backups.Serve),
		wire.APIManage:         handle(s, clientActions(&s.Config).serve),

		wire.APIDescribeCluster: handle(s, s.Cluster.DescribeCluster),
		wire.APIListPartitions:  handle(s, s.Cluster.ListPartitions),
		wire.APIAlterCluster:    handle(s, s.Cluster.AlterCluster),
		wire.APIEvents:          handle(s, s.Cluster.Events),
		wire.APIHealth:          handle(s, s.health),
		wire.APIRecovery:        handle(s, s.recovery),

		wire.APIAlterUser:       handle(s, s.Security.AlterUser),
		wire.APIListUsers:       handle(s, s.Security.ListUsers),
		wire.APIAlterACLs:       handle(s, s.alterACLs),
		wire.APIListACLs:        handle(s, s.Security.ListACLs),
		wire.APICheckACL:        handle(s, s.Security.CheckACL),
		wire.APISetQuota:        handle(s, s.Security.SetQuota),
		wire.APISetClientQuotas: handle(s, s.Security.SetClientQuotas),
		wire.APIListQuotas:      handle(s, s.Security.ListQuotas),
		wire.APIPrepareHandler:  handle(s, s.Security.PrepareHandler),
		wire.APIReadAudit:       handle(s, s.Security.Trail.Read),
	}
}

// PeerHandlers lists the services' requests on the peer listener. Package node serves
// those of consensus and replication.
func (s *Server) PeerHandlers() node.Handlers {
	groups, txns := groupHandlers{s.Coordinators.Groups}, txnHandlers{s.Coordinators.Txns}
	delays, mirrors := s.Coordinators.Delays, mirrorHandlers{s.Mirrors, s.Topics}
	return node.Handlers{
		wire.APIPartitionLag: s.Coordinators.Groups.Backlogs.Serve,
		wire.APIOffsetCommit: handlePeer(groups.commitMirrored),
		wire.APIJoinTxn:      handlePeer(txns.join),
		wire.APIWriteMarkers: handlePeer(txns.writeMarkers),
		wire.APIResolveTxn:   handlePeer(txns.resolve),
		wire.APIAbortTxn:     handlePeer(asBroker(txns.abort)),
		wire.APIRelease:      handlePeer(delays.Release),
		wire.APIImportDelays: handlePeer(delays.Import),
		wire.APICancelDelay:  handlePeer(delays.CancelHere),

		// This broker's part of an administrative request.
		wire.APINodeStatus:      handlePeer(s.Local.Status),
		wire.APIHealth:          handlePeer(s.Local.Health),
		wire.APIEvents:          handlePeer(s.Local.Events),
		wire.APICompact:         handlePeer(s.Logs.CompactFollower),
		wire.APIPurge:           handlePeer(s.Logs.PurgeReplica),
		wire.APIBackup:          handlePeer(s.Backups.ServePeer),
		wire.APIManage:          handlePeer(asBroker(peerActions(s).serve)),
		wire.APIDescribeMirrors: handlePeer(mirrors.describeLocal),
		wire.APIReadAudit:       s.flushAudit,

		// For the console and the audit reader of another broker.
		wire.APIFetch:         func(c *wire.Call) { s.fetchAs(nil, c) },
		wire.APIListOffsets:   func(c *wire.Call) { s.listOffsetsAs(nil, c) },
		wire.APIListGroups:    handlePeer(asBroker(groups.list)),
		wire.APIDescribeGroup: handlePeer(asBroker(groups.describe)),
		wire.APIListTxns:      handlePeer(txns.listForPeer),
	}
}
