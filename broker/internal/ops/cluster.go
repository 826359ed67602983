package ops

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/storekeys"
	"github.com/teralog/teralog/broker/internal/ops/activity"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/clusterfile"
	"github.com/teralog/teralog/broker/internal/ops/overrides"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

var clusterOps = []*Operation{
	{Name: "cluster.locate", Open: true, Kafka: keys{protocol.DescribeCluster}},
	{Name: "cluster.describe", Needs: Rights{Cluster: describe}, Kafka: keys{protocol.DescribeQuorum},
		HTTP: routes{"/api/cluster", "/api/brokers"}, native: via(brokers, (*admin.Service).DescribeCluster)},
	{Name: "cluster.health", Needs: Rights{Cluster: describe}, HTTP: routes{"/api/health"}, native: handle(health)},
	{Name: "cluster.events", Needs: Rights{Cluster: describe}, HTTP: routes{"/events", "/api/events"},
		native: via(brokers, (*admin.Service).Events)},
	{Name: "cluster.activity", Needs: Rights{Cluster: describe}, HTTP: routes{"/api/clients"},
		native: viaJSON(traffic, (*activity.Service).Measure), actions: []any{manageapi.Measure}},
	{Name: "node.recovery", Needs: Rights{Cluster: describe}, HTTP: routes{"/recovery"}, native: handle(recovery)},
	{Name: "partition.list", Needs: Rights{Cluster: describe}, Note: "or, for one topic, on that topic",
		Kafka:  keys{protocol.DescribeLogDirs, protocol.ListPartitionReassignments},
		native: via(brokers, (*admin.Service).ListPartitions), check: on(checkListPartitions)},
	{Name: "http.metrics", Needs: Rights{Cluster: describe}, HTTP: routes{"/metrics"}},
	{Name: "http.overview", Needs: Rights{Cluster: describe}, HTTP: routes{"/api/overview"}},
	{Name: "http.session", Open: true, HTTP: routes{"/api/session"}},
	{Name: "http.leaks", Needs: Rights{Cluster: describeConfigs}, HTTP: routes{"/leaks"}},
	{Name: "http.profile", Needs: Rights{Cluster: alter},
		HTTP: routes{"/debug/pprof/", "/debug/pprof/profile", "/debug/pprof/trace"}},

	{Name: "cluster.settings", Needs: Rights{Cluster: describeConfigs},
		Kafka: keys{protocol.DescribeConfigs, protocol.ListConfigResources}, HTTP: routes{"/config"},
		native: viaJSON(settings, (*overrides.Service).List), actions: []any{manageapi.ListSettings}},
	{Name: "cluster.keys", Needs: Rights{Cluster: alter}, Superuser: true, // like backup.list, it takes a URL
		native: viaJSON(storeKeys, (*storekeys.Service).List), actions: []any{manageapi.ListKeys}},
	{Name: "cluster.set", Needs: Rights{Cluster: alterConfigs}, Audit: "cluster.set",
		native: viaJSON(settings, (*overrides.Service).Alter), actions: []any{manageapi.AlterSettings},
		tables: []string{overrides.Table}},
	{Name: "cluster.throttle-setting", Needs: Rights{Cluster: alterConfigs}, Audit: "cluster.set",
		Kafka: kafkaAlterConfigs, tables: []string{admin.ThrottleTable}},
	{Name: "cluster.throttle", Needs: Rights{Cluster: alter}, Audit: "cluster.set",
		Note:   "also `alter-configs`",
		native: alterCluster, actions: []any{wire.ClusterSetThrottle, wire.ClusterThrottleNode}},

	{Name: "cluster.export", Open: true, Note: fileNote,
		native: viaJSON(files, (*clusterfile.Service).Export), actions: []any{manageapi.Export}},
	{Name: "cluster.plan", Open: true, Note: fileNote,
		native: viaJSON(files, (*clusterfile.Service).Plan), actions: []any{manageapi.Plan}},
	{Name: "cluster.apply", Open: true, Note: fileNote,
		native: viaJSON(files, (*clusterfile.Service).Apply), actions: []any{manageapi.Apply}},

	{Name: "cluster.upgrade", Needs: Rights{Cluster: alter}, Audit: "cluster.upgrade",
		Kafka: keys{protocol.UpdateFeatures}, native: alterCluster, actions: []any{wire.ClusterUpgrade},
		command: on(func(c *check, cmd coord.RaiseLevel) { c.audit(cluster, "", "level %d", cmd.Level) })},
	clusterChange("cluster.voters", []any{wire.ClusterSetVoters}, keys{protocol.AddRaftVoter, protocol.RemoveRaftVoter},
		func(c *check, cmd coord.SetVoters) { c.audit(cluster, "", "nodes %v", cmd.Nodes) }),
	clusterChange("node.drain", []any{wire.ClusterDrain, wire.ClusterUndrain}, nil,
		func(c *check, cmd coord.DrainBroker) { c.audit("node", fmt.Sprint(cmd.Node), "drained=%t", !cmd.Undo) }),
	clusterChange("node.decommission", []any{wire.ClusterDecommission}, keys{protocol.UnregisterBroker},
		func(c *check, cmd coord.DecommissionBroker) { c.audit("node", fmt.Sprint(cmd.Node), "") }),
	clusterChange("partition.transfer-leader", []any{wire.ClusterTransferLeader}, keys{protocol.ElectLeaders},
		func(c *check, cmd coord.TransferLeader) {
			c.audit(topic, topicName(c.image, cmd.ID.Topic), "partition %d to node %d", cmd.ID.Partition, cmd.To)
		}),
	clusterChange("partition.recover", []any{wire.ClusterElectUnclean}, keys{protocol.ElectLeaders},
		func(c *check, cmd coord.ElectUnclean) {
			c.audit(topic, topicName(c.image, cmd.ID.Topic), "unclean election in partition %d", cmd.ID.Partition)
		}),
	clusterChange("partition.move", []any{wire.ClusterMove},
		keys{protocol.AlterPartitionReassignments, protocol.AlterReplicaLogDirs},
		func(c *check, cmd coord.Reassign) {
			c.audit(cluster, "", "%d moves: %s", len(cmd.Moves), formatMoves(c.image, cmd.Moves))
		}),
	{Name: "partition.skip-damage", Needs: Rights{Cluster: alter}, Audit: "partition.skip-damage",
		native: via(damage, (*coordinators.Damage).Skip), check: on(checkSkipDamage)},
	{Name: "dev.fault", Needs: Rights{Cluster: alter}, native: handle(injectFault), actions: []any{fault.Action}},
}

const fileNote = "`describe-configs` on the file's topics, `describe` on the cluster for its other sections, and the rights for each change"

var alterCluster = via(brokers, (*admin.Service).AlterCluster)

// clusterChange returns the row for actions of AlterCluster that submit a command of type C.
func clusterChange[C coord.Command](name string, actions []any, kafka keys, command func(*check, C)) *Operation {
	return &Operation{Name: name, Needs: Rights{Cluster: alter}, Audit: name,
		Kafka: kafka, native: alterCluster, actions: actions, command: on(command)}
}

func checkListPartitions(c *check, req *wire.ListPartitionsRequest) {
	if req.Topic != "" && c.hides(cluster, "") {
		c.needs = security.Permissions{{Op: describe, Type: topic, Name: req.Topic}}
	}
}

func checkSkipDamage(c *check, r *wire.SkipDamageRequest) {
	if !r.ValidateOnly {
		c.audit(cluster, "", "%s coordinator %d", r.Kind, r.Shard)
	}
}

func recovery(s *Services, _ *admission.Caller, _ *wire.RecoveryRequest, reply Reply) {
	reply(&wire.RecoveryResponse{Lines: s.Node.Recovery()}, nil)
}

func health(s *Services, _ *admission.Caller, _ *wire.HealthRequest, reply Reply) {
	s.Cluster.Health(func(resp *wire.HealthResponse) { reply(resp, nil) })
}

func injectFault(s *Services, who *admission.Caller, req *wire.ManageRequest, reply Reply) {
	if s.Faults == nil {
		reply(nil, unknownAction(req.Action))
		return
	}
	serveJSON(s.Faults.Serve, who, req, reply)
}

// Quorum describes the replication of the metadata log.
func (c *Call) Quorum() (*admin.Quorum, error) {
	return run(c, "cluster.describe", cluster, "", c.services.Cluster.Quorum)
}

// Voters returns a function that lists the voters in order, to a caller who may change them.
// The right is checked once, so that the caller can wait for the outcome of a change.
func (c *Call) Voters() (list func() []wire.NodeID, _ error) {
	if err := c.current("cluster.voters"); err != nil {
		return nil, err
	}
	metadata := c.services.Node.Coord()
	return func() []wire.NodeID { return slices.Sorted(slices.Values(metadata.Voters())) }, nil
}

// SetThrottles stores throttles of any kind; the native request has only one.
func (c *Call) SetThrottles(put coord.Put) error {
	start := func(done func(coord.Result, error)) { c.services.Topics.Submit(c.who, put, done) }
	_, err := run(c, "cluster.throttle-setting", cluster, "", start)
	return err
}

// A LogDir is a data directory of this broker. If it is offline, only Path is known.
type LogDir struct {
	Path          string
	Online        bool
	ID            wire.UUID
	Total, Usable int64 // bytes
}

// LogDirs returns the data directories, and a function for the figures of a replica in them.
func (c *Call) LogDirs() (all []LogDir, replica func(wire.PartitionID) wire.ReplicaStatus, _ error) {
	if err := c.Authorize(cluster, ""); err != nil {
		return nil, nil, err
	}
	dirs := c.services.Node.Dirs()
	for _, status := range dirs.DataStatus() {
		d := LogDir{Path: status.Path, Online: status.Err == nil, Total: -1, Usable: -1}
		if d.Online {
			d.ID = status.Open.ID()
			d.Total, d.Usable = dirs.Space(d.ID)
		}
		all = append(all, d)
	}
	return all, c.services.Local.Replica, nil
}
