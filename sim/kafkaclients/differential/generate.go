package differential

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// A theme leads to a state, and lists the actions that are then drawn.
type theme struct {
	prelude string // a script
	actions string // repeating a name makes it more frequent
}

const (
	twoTopics = "CreateTopics; CreateTopics topic=b; "
	twoTxnIDs = "InitProducerID; InitProducerID producer=txn2; "

	onLogs     = "Produce Produce Produce Produce Fetch Fetch Fetch ListOffsets ListOffsets OffsetForLeaderEpoch DeleteRecords DescribeProducers "
	onTopics   = "CreateTopics CreateTopics DeleteTopics CreatePartitions Metadata Metadata DescribeTopicPartitions "
	onConfigs  = "DescribeConfigs DescribeConfigs AlterConfigs IncrementalAlterConfigs IncrementalAlterConfigs ListConfigResources "
	onTxns     = "InitProducerID TxnProduce TxnProduce TxnProduce TxnProduce EndTxn EndTxn EndTxn AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit "
	onTxnAdmin = "ListTransactions DescribeTransactions DescribeProducers WriteTxnMarkers "
	onOffsets  = "OffsetCommit OffsetCommit OffsetFetch OffsetFetch OffsetDelete "
	onGroups   = "DescribeGroups ListGroups DeleteGroups FindCoordinator ConsumerGroupDescribe "
	onClassic  = "JoinGroup JoinGroup JoinGroup SyncGroup SyncGroup SyncGroup Heartbeat LeaveGroup "
	onConsumer = "ConsumerGroupHeartbeat ConsumerGroupHeartbeat ConsumerGroupHeartbeat ConsumerGroupHeartbeat ConsumerGroupDescribe "
	onShares   = "ShareGroupHeartbeat ShareFetch ShareFetch ShareFetch ShareAcknowledge ShareAcknowledge ShareGroupDescribe DescribeShareGroupOffsets "
	onShareSet = "ShareGroupHeartbeat ShareGroupDescribe DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets "
	onSecurity = "CreateACLs CreateACLs DescribeACLs DeleteACLs AlterUserSCRAMCredentials DescribeUserSCRAMCredentials AlterClientQuotas DescribeClientQuotas SASLHandshake SASLAuthenticate "
	onCluster  = "ApiVersions DescribeCluster DescribeLogDirs AlterReplicaLogDirs AlterPartitionAssignments ListPartitionReassignments ElectLeaders DescribeQuorum AddRaftVoter RemoveRaftVoter UnregisterBroker UpdateFeatures "

	stableGroup = "JoinGroup; SyncGroup; "
	shareGroup  = "CreateTopics; StartSharesAtEarliest; Produce records=3; ShareGroupHeartbeat; "
)

var themes = []theme{
	{"", onTopics + onConfigs + "Produce Fetch"},
	{twoTopics, onLogs + onTopics},
	{"CreateTopics codec=zstd times=append; CreateTopics topic=b codec=uncompressed; InitProducerID producer=idempotent", onLogs},
	{twoTopics + "InitProducerID producer=idempotent", onLogs + "Produce Produce InitProducerID"},
	{"CreateTopics; Produce records=3; Produce records=3; DeleteRecords before=middle", onLogs},
	{"CreateTopics policy=compact; InitProducerID producer=idempotent; Produce records=3 codec=snappy; Produce records=3 key=k2; Compact", onLogs + "Compact"},
	{"CreateTopics policy=compact,delete; " + twoTxnIDs + "TxnProduce; EndTxn end=abort; TxnProduce; EndTxn; Compact", onLogs + onTxns + "Compact"},
	{twoTopics + twoTxnIDs, onTxns + onTxnAdmin + "Fetch Fetch ListOffsets OffsetFetch"},
	{twoTopics + twoTxnIDs + "TxnProduce; TxnProduce producer=txn2", onTxns + onLogs + "DeleteTopics CreateTopics"},
	{twoTopics + "InitProducerID timeout=short; TxnProduce; InitProducerID producer=txn2 timeout=short; TxnProduce producer=txn2", onTxns + onTxnAdmin + "Fetch"},
	{twoTopics + twoTxnIDs + stableGroup, onOffsets + onClassic + "TxnOffsetCommit TxnOffsetCommit TxnOffsetCommit EndTxn EndTxn DeleteGroups"},
	{twoTopics, onOffsets + onGroups + onClassic + "DeleteTopics CreateTopics"},
	{twoTopics + stableGroup + "JoinGroup member=m2", onOffsets + onGroups + onClassic + onClassic},
	{twoTopics, onOffsets + onGroups + onConsumer + onConsumer},
	{twoTopics + twoTxnIDs + "ConsumerGroupHeartbeat", onOffsets + onConsumer + "TxnOffsetCommit TxnOffsetCommit EndTxn CreatePartitions DeleteTopics"},
	{shareGroup, onShares + "Produce"},
	{shareGroup, onShareSet + onGroups + onOffsets},
	{twoTopics, onSecurity},
	{twoTopics, onCluster + onConfigs},
}

// startingGrants let a restricted client get far enough to meet the other rules.
var startingGrants = []string{"", "Grant; Grant on=group; Grant on=txn", "Grant; Grant on=group; Grant on=txn; Grant on=cluster"}

const drawnSteps = 30

// Generate returns the sequence of a seed. In every third round of the themes, the
// clients are restricted by random ACLs, which change now and then.
func (c *Comparison) Generate(seed uint64) Sequence {
	r := rand.New(rand.NewPCG(seed, 0))
	t := themes[seed%uint64(len(themes))]
	q := mustParse(t.prelude)
	mistakeOneIn := 2 + r.IntN(6)
	names := strings.Fields(t.actions)
	restricted := seed/uint64(len(themes))%3 == 2
	if restricted {
		q = append(q, mustParse("LogIn; "+pick(r, startingGrants))...)
		for range r.IntN(8) {
			q = append(q, c.drawStep(r, actions["Grant"], mistakeOneIn))
		}
		names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "SASL") })
	}
	for range drawnSteps {
		if restricted && r.IntN(4) == 0 {
			q = append(q, c.drawStep(r, actions[pick(r, []string{"Grant", "Grant", "Revoke"})], mistakeOneIn))
		}
		next := c.drawStep(r, actions[pick(r, names)], mistakeOneIn)
		if restricted && !slices.Contains(accessMistakes, next.args["mistake"]) {
			delete(next.args, "mistake")
		}
		q = append(q, next)
	}
	return q
}

func (c *Comparison) drawStep(r *rand.Rand, a *action, mistakeOneIn int) step {
	s := step{action: a, version: highestVersion, args: map[string]string{}}
	if api, ok := c.apiOf(a); ok {
		s.version = api.MinVersion + int16(r.IntN(int(api.MaxVersion-api.MinVersion)+1))
	}
	for param := range strings.FieldsSeq(a.params) {
		name, _, _ := strings.Cut(param, "=")
		if value := pick(r, a.values(name)); value != s.arg(name) {
			s.args[name] = value
		}
	}
	if a.mistakes != "" && r.IntN(mistakeOneIn) == 0 {
		s.args["mistake"] = pick(r, strings.Fields(a.mistakes))
	}
	return s
}

func pick(r *rand.Rand, values []string) string { return values[r.IntN(len(values))] }
