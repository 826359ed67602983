package differential

import "strings"

// Patterns for values.
const (
	anyError    = `[A-Z]+(_[A-Z]+)+`
	topicDenied = "TOPIC_AUTHORIZATION_FAILED"
	dropped     = `stored:0 closed:true` // a refused write with acks=0
)

// Beginnings of examples.
const (
	withTopic    = "CreateTopics; "
	withRecords  = "CreateTopics; Produce records=3; "
	withTxn1     = "CreateTopics; InitProducerID; "
	withTxn2     = "CreateTopics; InitProducerID producer=txn2; "
	withGroup    = "CreateTopics; JoinGroup; SyncGroup; "
	withConsumer = "CreateTopics; ConsumerGroupHeartbeat; "
)

// allowed lists every known difference. Kafka's result is right, unless Teralog keeps a
// guarantee of the manual or accepts more, or Kafka fails. The first entry that matches counts.
var allowed = []allowance{
	// Any request.
	{
		reason: "Kafka fails with an exception. Teralog names the mistake, or finds nothing.",
		kafka:  "UNKNOWN_SERVER_ERROR", ours: anyError + "|NONE", context: `mistake=`,
		example: withTopic + "Produce mistake=bad-compression",
	},
	{
		reason:  "Repeats in a query must not multiply its response, whose memory is bounded.",
		context: `mistake=twice`, field: `\+\]$`, ours: "absent",
		example: "DescribeGroups mistake=twice",
	},
	{
		reason:  "Teralog accepts more: it applies each of the repeated changes in turn.",
		context: `^(CreateTopics|CreatePartitions|DeleteTopics|\w*AlterConfigs|AlterClientQuotas) .*mistake=(twice|repeated-quota)`, diverges: true,
		example: "CreateTopics mistake=twice",
	},
	{
		reason:  "A request with two faults, here a missing topic and a mistake, is refused for the other one.",
		context: `mistake=.*topic:missing`, kafka: anyError, ours: "UNKNOWN_TOPIC_OR_PARTITION|INVALID_REQUIRED_ACKS",
		example: "AlterConfigs mistake=low-value",
	},
	{
		reason:  "The same, for a mistake that Teralog finds before it looks at the state.",
		context: `mistake=(twice|set-and-delete|long-metadata|no-member|no-protocols|no-type|(repeated|unknown)-broker)`, kafka: anyError,
		ours:    "DUPLICATE_RESOURCE|OFFSET_METADATA_TOO_LARGE|INVALID_SHARE_SESSION_EPOCH|INCONSISTENT_GROUP_PROTOCOL|INVALID_REPLICATION_FACTOR",
		example: "AlterUserSCRAMCredentials mistake=set-and-delete",
	},
	{
		reason:  "The same, for an empty member id with the instance id of another member.",
		context: `^ConsumerGroupHeartbeat.*mistake=no-member`, kafka: "FENCED_INSTANCE_ID|UNKNOWN_MEMBER_ID", ours: "INVALID_REQUEST",
		example: "ConsumerGroupHeartbeat v0 static=yes; ConsumerGroupHeartbeat v0 do=pause mistake=no-member",
	},
	{
		reason:  "The same, for an unknown transactional id of a member that has left.",
		context: `^TxnOffsetCommit.*mistake=unknown-txn`, kafka: "UNKNOWN_MEMBER_ID|ILLEGAL_GENERATION", ours: "INVALID_PRODUCER_(ID_MAPPING|EPOCH)",
		example: withTxn2 + "JoinGroup; TxnOffsetCommit v4 producer=txn2; LeaveGroup v2; TxnOffsetCommit v1 member=m1 mistake=unknown-txn partition=1 producer=txn2",
	},

	// ACLs.
	{
		reason:  "A denial overrides every rule that allows. In Kafka, a right on the cluster overrides a topic's denial.",
		context: `^(Create|Delete)Topics.*acls:.*deny-(all|create|delete)-topic`, kafka: "NONE|TOPIC_ALREADY_EXISTS|UNKNOWN_TOPIC_OR_PARTITION", ours: topicDenied, diverges: true,
		example: "LogIn; Grant on=cluster; Grant permission=deny; CreateTopics",
	},
	{
		reason:  "Topic ids are easy to guess, so deleting by id needs the same rights as by name.",
		context: `^DeleteTopics.*by=id.*acls:.*deny-describe-topic`, kafka: "NONE", ours: topicDenied, diverges: true,
		example: withTopic + "LogIn; Grant; Grant permission=deny operation=describe; DeleteTopics by=id",
	},
	{
		reason:  "A topic's operations include CREATE if the right on the cluster covers it.",
		context: `acls:.*allow-(all|create)-cluster`, field: `Topics\[.\].AuthorizedOperations$`,
		example: withTopic + "LogIn; Grant operation=read; Grant on=cluster; Metadata operations=yes",
	},
	{
		reason:  "Listings show only the topics and groups that the client may describe.",
		context: `^(ListConfigResources|DescribeGroups).*acls:`, field: `ConfigResources\[\w+\]$|ProtocolMetadata$|MemberAssignment$`,
		example: withTopic + "LogIn; Grant on=cluster; ListConfigResources",
	},
	{
		reason:  "Brokers do not use Kafka's protocol among themselves, so CLUSTER_ACTION allows nothing.",
		context: `^(OffsetForLeaderEpoch|WriteTxnMarkers).*acls:.*allow-(all|cluster_action)-cluster`, ours: "(TOPIC|CLUSTER)_AUTHORIZATION_FAILED", diverges: true,
		example: withTopic + "LogIn; Grant on=cluster; OffsetForLeaderEpoch",
	},

	// The cluster.
	{
		reason:  "The manual lists the APIs, versions and features.",
		field:   `^ApiVersions.*(ApiKeys|Features)\[`,
		example: "ApiVersions",
	},
	{
		reason:  "Teralog accepts more: any name of a client's software.",
		context: `^ApiVersions.*mistake=bad-software`, kafka: "INVALID_REQUEST", ours: "NONE",
		example: "ApiVersions mistake=bad-software",
	},
	{
		reason:  "Controllers have no listener of their own.",
		field:   `^DescribeQuorum.*Listeners\[`,
		example: "DescribeQuorum",
	},
	{
		reason:  "Kafka cannot parse an ACL with an unknown number. Teralog refuses it, or finds nothing.",
		context: `ACLs .*mistake=unknown-`, kafka: "closed",
		example: "DescribeACLs mistake=unknown-pattern",
	},

	// Topics and settings.
	{
		reason:  "A topic that is only validated gets no id. Kafka makes one up.",
		context: `validate=yes`, field: `^CreateTopics.*TopicID`, kafka: "unknown-id",
		example: "CreateTopics validate=yes",
	},
	{
		reason:  "Teralog accepts more: a cursor may name a topic that the request does not.",
		context: `^DescribeTopicPartitions.*mistake=foreign-cursor`,
		example: withTopic + "DescribeTopicPartitions mistake=foreign-cursor",
	},
	{
		reason: "Both protocols share a topic's defaults: flushes within a second, and batches of 1 MiB.",
		field:  `Configs\[(flush.ms|max.message.bytes)\].*Value$`, kafka: "9223372036854775807|1048588", ours: "1000|1048576",
		example: withTopic,
	},
	{
		reason: "An unset segment.ms is at most a quarter of the retention, so that records expire in time.",
		field:  `Configs\[segment.ms\].*Value$`, kafka: "604800000", ours: `\d+`,
		example: withTopic,
	},
	{
		reason:  "A compacted topic with records takes no more partitions, since moved keys would keep their old values.",
		context: `^CreatePartitions.*topic:\S*compact`, kafka: "NONE|" + anyError, ours: "INVALID_REQUEST", diverges: true,
		example: "CreateTopics policy=compact; Produce; CreatePartitions",
	},
	{
		reason: "Kafka stores a cluster-wide min.insync.replicas. Teralog marks all that a broker starts with as static.",
		field:  `Configs\[(min.insync.replicas|num.partitions)\].*Source$`, kafka: "3|DYNAMIC_DEFAULT_BROKER_CONFIG|DEFAULT_CONFIG", ours: "5|DEFAULT_CONFIG|STATIC_BROKER_CONFIG",
		example: withTopic,
	},
	{
		reason:  "A default is listed as a synonym under the name with which it can be set here. Kafka has other names, or none.",
		field:   `ConfigSynonyms\[[a-z.]+\+*\]$`,
		example: withTopic + "DescribeConfigs synonyms=yes",
	},
	{
		reason:  "Teralog accepts more: Kafka refuses to drop its cluster-wide min.insync.replicas.",
		context: `^AlterConfigs.*resource=brokers`, kafka: "INVALID_CONFIG", ours: "NONE|INVALID_REQUEST",
		example: "AlterConfigs resource=brokers",
	},
	{
		reason:  "A broker setting never seems to be changed when it is not. Kafka stores any name, for its plug-ins.",
		context: `AlterConfigs.*mistake=unknown-setting.*resource=broker`, kafka: "NONE", ours: "INVALID_REQUEST",
		example: "AlterConfigs mistake=unknown-setting resource=broker",
	},
	{
		reason:  "Broker loggers are not served.",
		context: `^ListConfigResources.*types=all`, field: `ConfigResources\[1\+?\]`,
		example: "ListConfigResources types=all",
	},

	// Writes.
	{
		reason: "Both advertise Produce 0 to 2 and serve neither. Teralog says so.",
		field:  `^Produce v[012]$`, kafka: "closed", ours: ".*UNSUPPORTED_VERSION.*",
		example: withTopic + "Produce v2",
	},
	{
		reason:  "Teralog accepts more: records without a key in a compacted topic.",
		context: `mistake=no-key.*topic:compact`, kafka: "INVALID_RECORD|" + dropped, diverges: true,
		example: "CreateTopics policy=compact; Produce mistake=no-key",
	},
	{
		reason:  "Teralog accepts more: zstd before Produce 7.",
		context: `^Produce v[3-6] .*mistake=any-zstd`, kafka: "UNSUPPORTED_COMPRESSION_TYPE|" + dropped, diverges: true,
		example: withTopic + "Produce v3 mistake=any-zstd",
	},
	{
		reason:  "Teralog accepts more: any base offset.",
		context: `mistake=base-offset`, kafka: "INVALID_RECORD|" + dropped, diverges: true,
		example: withTopic + "Produce mistake=base-offset",
	},
	{
		reason:  "Offsets are unique and ascend. Kafka stores a batch whose records lie outside its own range.",
		context: `mistake=offset-gap`, ours: "INVALID_RECORD|" + dropped, diverges: true,
		example: withTopic + "Produce mistake=offset-gap",
	},
	{
		reason:  "An acknowledged record is stored. Kafka takes other records with old sequences for a retry and drops them, or has them sent again.",
		context: `mistake=(old-sequence|new-epoch|stale-epoch)`, kafka: "NONE|OUT_OF_ORDER_SEQUENCE_NUMBER", ours: "INVALID_RECORD", diverges: true,
		example: withTopic + "InitProducerID producer=idempotent; Produce producer=idempotent; Produce producer=idempotent mistake=old-sequence",
	},
	{
		reason:  "The same: if compaction or a trim has removed the earlier batch, the outcome is unknown.",
		context: `mistake=(old-sequence|new-epoch|stale-epoch).*/(compacted|trimmed)`, kafka: "NONE|OUT_OF_ORDER_SEQUENCE_NUMBER", ours: "REQUEST_TIMED_OUT", diverges: true,
		example: "CreateTopics policy=compact; InitProducerID; TxnProduce; EndTxn end=abort; Compact; TxnProduce mistake=old-sequence",
	},
	{
		reason: "A topic with create times has no append time, as the protocol says. Kafka gives one to a retry.",
		field:  `LogAppendTime$`, kafka: `start\+\d+|now`, ours: "-1", context: `retry=yes|mistake=(old-sequence|new-epoch|stale-epoch)`,
		example: withTopic + "InitProducerID producer=idempotent; Produce producer=idempotent retry=yes",
	},
	{
		reason: "Every consumer reads a small batch that is left uncompressed, and compression would only enlarge it.",
		field:  `^Records\[\d+ small\].Codec$`, kafka: "gzip|zstd", ours: "none",
		example: "CreateTopics codec=gzip; Produce value=empty; Fetch",
	},
	{
		reason:  "Records keep their order: a producer cannot skip a first batch that was refused on the same connection.",
		context: `mistake=(sequence-gap|old-sequence).*first-batch`, kafka: "NONE", ours: "OUT_OF_ORDER_SEQUENCE_NUMBER", diverges: true,
		example: withTopic + "InitProducerID producer=idempotent; Produce producer=idempotent mistake=bad-crc; Produce producer=idempotent mistake=sequence-gap",
	},

	// Reads.
	{
		reason: "Teralog accepts more: ListOffsets 0, which old clients send and Kafka 4 has dropped.",
		field:  `^ListOffsets v0$`, kafka: "closed",
		example: withTopic + "ListOffsets v0",
	},
	{
		reason:  "Teralog accepts more: it answers each query for a repeated partition.",
		context: `^ListOffsets .*mistake=twice`,
		example: withTopic + "ListOffsets mistake=twice",
	},
	{
		reason: "An offset has the epoch of a record, or none. With the leader's own epoch, clients would report a loss after a failover.",
		field:  `^ListOffsets.*LeaderEpoch$`, ours: "-1",
		example: withTopic + "ListOffsets",
	},
	{
		reason:  "A topic id that is gone is unknown, also in a session. Clients refresh their metadata after each of these errors.",
		context: `^Fetch.*session=use`, kafka: "UNKNOWN_TOPIC_OR_PARTITION|INCONSISTENT_TOPIC_ID", ours: "UNKNOWN_TOPIC_ID",
		example: withTopic + "Fetch session=use; DeleteTopics; Fetch session=use",
	},
	{
		reason:  "A search by time finds only records that can be read. Kafka also finds markers and deleted records.",
		context: `^ListOffsets.*(time=(-3|[a-z]).*/markers|time=-3.*/trimmed)`, field: `(Offset|Timestamp|LeaderEpoch)$`,
		example: withTxn2 + "TxnProduce producer=txn2; EndTxn producer=txn2; ListOffsets time=-3",
	},
	{
		reason:  "Compaction turns committed records into plain ones, so that their markers can go.",
		context: `/compacted`, field: `Transactional$`, kafka: "true",
		example: "CreateTopics policy=compact; InitProducerID; TxnProduce; EndTxn; Compact; Fetch",
	},
	{
		reason:  "A transaction is read whole or not at all, so a trim waits for an open one, and is refused if that outlasts the request.",
		context: `^DeleteRecords.*open-txn`, kafka: "NONE", ours: "OFFSET_OUT_OF_RANGE", diverges: true,
		example: withTxn2 + "TxnProduce producer=txn2; DeleteRecords before=end",
	},

	// Transactions.
	{
		reason:  "An entry before a transaction of version 1 fences its predecessor's late writes.",
		context: `^(TxnProduce|DescribeProducers)`, field: `^Markers|txn1\].CoordinatorEpoch`, kafka: "0|1|-1", ours: "1|2|n",
		example: withTxn1 + "TxnProduce; EndTxn; TxnProduce partition=1",
	},
	{
		reason:  "A zombie is fenced even if its successor has another producer id. Kafka's error lets it start again.",
		context: `mistake=(wrong-producer|unknown-txn)`, kafka: "INVALID_PRODUCER_ID_MAPPING", ours: "PRODUCER_FENCED|INVALID_PRODUCER_EPOCH",
		example: withTxn1 + "EndTxn mistake=wrong-producer",
	},
	{
		reason:  "Each write of a transaction is checked against its transactional id. Kafka checks only the first.",
		context: `^Txn.*mistake=unknown-txn.*txn:Ongoing`, kafka: "NONE", ours: "INVALID_PRODUCER_(ID_MAPPING|EPOCH)", diverges: true,
		example: withTxn1 + "TxnOffsetCommit; TxnOffsetCommit mistake=unknown-txn",
	},
	{
		reason:  "Teralog accepts more: a producer that has missed the end of its transaction gets its new epoch.",
		context: `^InitProducerID.*mistake=stale-epoch producer=txn2`, kafka: "PRODUCER_FENCED", ours: "NONE", diverges: true,
		example: withTxn2 + "TxnProduce producer=txn2; EndTxn producer=txn2; TxnProduce producer=txn2; InitProducerID producer=txn2 resume=yes mistake=stale-epoch",
	},
	{
		reason:  "A late write of the transaction that has just ended does not fence its producer.",
		context: `^TxnProduce.*mistake=stale-epoch.*producer=txn2`, kafka: "INVALID_PRODUCER_EPOCH", ours: "INVALID_TXN_STATE",
		example: withTxn2 + "TxnProduce producer=txn2; EndTxn producer=txn2; TxnProduce producer=txn2 mistake=stale-epoch",
	},
	{
		reason:  "Offsets may arrive after a time-out, and Kafka's errors would shut Kafka Streams down.",
		context: `^TxnOffsetCommit.*mistake=not-added`, kafka: "INVALID_TXN_STATE|TRANSACTION_ABORTABLE", ours: "INVALID_PRODUCER_EPOCH",
		example: withTxn1 + "TxnOffsetCommit v3 mistake=not-added",
	},
	{
		reason:  "After a time-out, each client gets the errors from which it recovers, and may abort. Neither broker commits or stores more.",
		context: `txn:TimedOut`, field: `ErrorCode$`, kafka: anyError, ours: anyError,
		example: withTopic + "InitProducerID timeout=short; TxnProduce; EndTxn",
	},
	{
		reason:  "Teralog accepts more: the producer of a transaction that has timed out may abort it and go on.",
		context: `^(EndTxn.*end=abort|InitProducerID).*txn:TimedOut`, kafka: anyError, ours: "NONE", diverges: true,
		example: withTopic + "InitProducerID timeout=short; TxnProduce; EndTxn v4 end=abort",
	},
	{
		reason:  "A late request of a producer that has raised its own epoch is treated as after a time-out.",
		context: `^(EndTxn|Add\w+ToTxn).*mistake=stale-epoch`, kafka: "PRODUCER_FENCED", ours: "INVALID_PRODUCER_EPOCH|TRANSACTION_ABORTABLE|INVALID_TXN_STATE",
		example: "InitProducerID; InitProducerID resume=yes; EndTxn v2 mistake=stale-epoch",
	},
	{
		reason:  "Teralog accepts more: a late repeat of EndTxn gets the first one's result, and ends nothing.",
		context: `^EndTxn.*mistake=stale-epoch`, kafka: "PRODUCER_FENCED", ours: "NONE",
		example: withTxn2 + "EndTxn producer=txn2 end=abort; TxnProduce producer=txn2; EndTxn producer=txn2 end=abort mistake=stale-epoch",
	},
	{
		reason:  "A plain batch of a producer with an open transaction gets the other of two errors, both of which make it abort.",
		context: `^TxnProduce v1[12] .*mistake=not-transactional`, kafka: "INVALID_TXN_STATE", ours: "TRANSACTION_ABORTABLE",
		example: withTxn1 + "TxnProduce; TxnProduce v11 mistake=not-transactional",
	},
	{
		reason:  "A fenced producer cannot disturb its successor. Kafka aborts the open transaction before it checks the epoch.",
		context: `^InitProducerID.*mistake=(future|stale)-epoch`, field: `^Transaction$`, kafka: "CompleteAbort", ours: "Ongoing", diverges: true,
		example: withTxn1 + "TxnProduce; InitProducerID resume=yes mistake=future-epoch",
	},
	{
		reason:  "A topic that is created again is a new one. Kafka writes the markers of the old one's transactions to it.",
		context: `/recreated`, field: `^Markers`, kafka: "1", ours: "0", diverges: true,
		example: withTxn1 + "TxnProduce; DeleteTopics; CreateTopics; EndTxn",
	},
	{
		reason:  "The same: its partitions must be added to the transaction again.",
		context: `^TxnProduce.*mistake=not-added.*/recreated.*txn:Ongoing`, kafka: "NONE", ours: "INVALID_TXN_STATE|TRANSACTION_ABORTABLE", diverges: true,
		example: withTxn1 + "TxnProduce; DeleteTopics; CreateTopics; TxnProduce mistake=not-added",
	},
	{
		reason:  "Offsets that are refused for their size open no transaction.",
		context: `^TxnOffsetCommit.*mistake=long-metadata`, field: `^Transaction$`, kafka: "Ongoing", diverges: true,
		example: withTxn2 + "JoinGroup; TxnOffsetCommit producer=txn2 mistake=long-metadata",
	},
	{
		reason:  "Teralog accepts more: after an abort has raised its epoch, a producer of version 1 may start at any sequence.",
		context: `^TxnProduce.*mistake=sequence-gap.*first-batch`, kafka: "OUT_OF_ORDER_SEQUENCE_NUMBER", ours: "NONE", diverges: true,
		example: withTxn1 + "TxnProduce; InitProducerID; TxnProduce mistake=sequence-gap",
	},
	{
		reason:  "An operator's abort is atomic: it ends the whole transaction through its coordinator.",
		context: `^WriteTxnMarkers`, field: `^Transaction$`, kafka: "Ongoing", ours: "CompleteAbort", diverges: true,
		example: withTxn1 + "TxnProduce; WriteTxnMarkers",
	},
	{
		reason: "An idle id shows how its last transaction ended, also after InitProducerID and an abort of nothing.",
		field:  `^Transaction$|TransactionStates.*State$`, kafka: "Empty|CompleteAbort", ours: "Empty|CompleteCommit|CompleteAbort",
		example: withTxn1 + "TxnProduce; EndTxn; InitProducerID",
	},
	{
		reason:  "The same, in a list that is filtered by state.",
		context: `^ListTransactions.*state=(Empty|Complete)`, field: `TransactionStates\[txn.\]$`,
		example: withTxn1 + "TxnProduce; EndTxn; InitProducerID; ListTransactions state=Empty",
	},
	{
		reason: "Times are those that expiry uses: an ended transaction has none, and a producer has its last append.",
		field:  `(Start|Last)Timestamp$`, ours: "-1|now",
		example: withTxn1 + "TxnProduce; EndTxn; DescribeTransactions",
	},

	// Groups and offsets.
	{
		reason:  "A group has a name. Kafka has deprecated the empty one, and Java 4 refuses it.",
		context: `^(Txn|AddOffsets|Share(Fetch|Ack)).*mistake=empty-group`, ours: "INVALID_GROUP_ID|INVALID_REQUEST", diverges: true,
		example: shareGroup + "ShareFetch mistake=empty-group",
	},
	{
		reason:  "The same, for requests that change no other state.",
		context: `mistake=empty-group`, ours: "INVALID_GROUP_ID",
		example: "DeleteGroups mistake=empty-group",
	},
	{
		reason:  "A member whose group is gone joins again. Java gives up on Kafka's error from version 9.",
		context: `OffsetCommit.*(mistake=unknown-group|group:missing)`, kafka: "ILLEGAL_GENERATION|GROUP_ID_NOT_FOUND", ours: "UNKNOWN_MEMBER_ID",
		example: withGroup + "OffsetCommit member=m1 mistake=unknown-group",
	},
	{
		reason:  "A group that reads a topic gets offset 0 in the partitions that are added to it.",
		context: `^OffsetFetch.* grown`, kafka: "-1|absent", ours: `0|.*Offset:0\b.*`,
		example: withTopic + "OffsetCommit; CreatePartitions; OffsetFetch all=yes",
	},
	{
		reason:  "A stable fetch never takes a partition with a pending commit for one without an offset.",
		context: `^OffsetFetch.*all=yes.*stable=yes.*open-txn`, kafka: "absent", ours: ".*UNSTABLE_OFFSET_COMMIT.*",
		example: withTxn1 + "TxnOffsetCommit; OffsetFetch all=yes stable=yes",
	},
	{
		reason:  "Teralog accepts more: an offset that supersedes a pending one is stable.",
		context: `^OffsetFetch.*stable=yes.*open-txn`, kafka: "UNSTABLE_OFFSET_COMMIT", ours: "NONE",
		example: withTxn1 + "TxnOffsetCommit; OffsetCommit; OffsetFetch stable=yes",
	},
	{
		reason:  "A transaction commits whole, so a group with its pending offsets cannot be deleted.",
		context: `^DeleteGroups.*open-txn`, kafka: "NONE", ours: "NON_EMPTY_GROUP", diverges: true,
		example: withTxn1 + "TxnOffsetCommit; DeleteGroups",
	},
	{
		reason:  "A subscription protects offsets from the member's join on. Kafka goes by the last generation.",
		context: `^OffsetDelete.*classic/PreparingRebalance`, kafka: "NONE|GROUP_SUBSCRIBED_TO_TOPIC", ours: "NONE|GROUP_SUBSCRIBED_TO_TOPIC", diverges: true,
		example: withGroup + "CreateTopics topic=b; JoinGroup member=m2 topics=ab; OffsetDelete topic=b",
	},
	{
		reason:  "A refused join leaves no group behind.",
		context: `^JoinGroup.*mistake=`, field: `^Group$`, kafka: "classic/Empty/0", ours: "missing/0", diverges: true,
		example: "JoinGroup mistake=no-type",
	},
	{
		reason:  "The same, for a refused change of a share group's offsets.",
		context: `^AlterShareGroupOffsets.*(mistake=|topic:missing)`, field: `^Group$`, kafka: "share/Empty/0", ours: "missing/0", diverges: true,
		example: withTopic + "AlterShareGroupOffsets mistake=unknown-partition",
	},
	{
		reason:  "Teralog accepts more: a member may change to an assignor that all others have. Kafka also counts its earlier list.",
		context: `^JoinGroup.*group:classic/`, kafka: `\{?INCONSISTENT_GROUP_PROTOCOL\}?`, diverges: true,
		example: withGroup + "JoinGroup mistake=other-protocol",
	},
	{
		reason:  "A static member that restarts with other topics gets their partitions. Kafka keeps its old assignment until the next rebalance.",
		context: `^JoinGroup.*restart=yes.*new-topics.*classic/Stable`, diverges: true,
		example: "JoinGroup; JoinGroup v5 member=m2 static=yes topics=ab; JoinGroup v4; SyncGroup v1; JoinGroup v7 member=m2 restart=yes",
	},
	{
		reason:  "Every request gets a response. Kafka forgets the waiting SyncGroup of a member that leaves.",
		context: `^LeaveGroup`, kafka: "Response never|waits", ours: ".*UNKNOWN_MEMBER_ID.*", diverges: true,
		example: withGroup + "JoinGroup member=m2; JoinGroup; SyncGroup member=m2; LeaveGroup member=m2",
	},
	{
		reason:  "During a rebalance a member shows its last assignment. Kafka clears that if one rebalance interrupts another.",
		context: `^DescribeGroups.*classic/\w+Rebalance`, field: `MemberAssignment$`, kafka: `""`,
		example: withGroup + "JoinGroup; JoinGroup topics=ab; DescribeGroups",
	},

	// The consumer protocol.
	{
		reason: "A member that waits for partitions is asked back sooner.",
		field:  `HeartbeatIntervalMillis$`, kafka: "5000", ours: "250",
		example: withConsumer,
	},
	{
		reason:  "Teralog accepts more: DescribeGroups shows these groups to older tools.",
		context: `^DescribeGroups.*group:consumer`,
		example: withConsumer + "DescribeGroups",
	},
	{
		reason:  "Teralog accepts more: a member may fetch offsets with an earlier epoch.",
		context: `^OffsetFetch.*mistake=stale-generation`, kafka: "STALE_MEMBER_EPOCH", ours: "NONE",
		example: withConsumer + "OffsetFetch member=m1 mistake=stale-generation",
	},
	{
		reason:  "Teralog accepts more: members may commit before version 9.",
		context: `^OffsetCommit v[2-8] .*group:consumer`, kafka: "UNSUPPORTED_VERSION", diverges: true,
		example: withConsumer + "OffsetCommit v8 member=m1 mistake=any-version",
	},
	{
		reason:  "A member whose group is gone joins again. Java gives up on Kafka's error.",
		context: `GroupHeartbeat.*mistake=unknown-(group|member)`, kafka: "GROUP_ID_NOT_FOUND", ours: "UNKNOWN_MEMBER_ID",
		example: withConsumer + "ConsumerGroupHeartbeat mistake=unknown-group",
	},
	{
		reason:  "Teralog accepts more: a static member may join again under its own member id.",
		context: `^ConsumerGroupHeartbeat.*do=rejoin`, kafka: "UNRELEASED_INSTANCE_ID", diverges: true,
		example: "ConsumerGroupHeartbeat static=yes; ConsumerGroupHeartbeat do=rejoin",
	},
	{
		reason:  "Teralog accepts more: an empty rack is no rack.",
		context: `mistake=empty-rack`, kafka: "INVALID_REQUEST", diverges: true,
		example: "ConsumerGroupHeartbeat mistake=empty-rack",
	},
	{
		reason:  "A rebalance does not wait for a stopped static member, whose partitions are free to move.",
		context: `do=pause`, field: `^Group$`, kafka: `consumer/Reconciling/\d`, ours: `consumer/Stable/\d`, diverges: true,
		example: withTopic + "ConsumerGroupHeartbeat static=yes; ConsumerGroupHeartbeat do=pause",
	},

	// Share groups.
	{
		reason:  "Teralog accepts more: a group that has only had commits becomes a share group.",
		context: `^(ShareGroupHeartbeat|AlterShareGroupOffsets).*classic/Empty`, kafka: "GROUP_ID_NOT_FOUND", diverges: true,
		example: withTopic + "StartSharesAtEarliest; OffsetCommit; ShareGroupHeartbeat",
	},
	{
		reason:  "The start offset and the lag are always current. Kafka stores them only now and then.",
		context: `^DescribeShareGroupOffsets`, field: `(Lag|StartOffset)$`,
		example: shareGroup + "ShareFetch; DescribeShareGroupOffsets",
	},
	{
		reason:  "A group has no state in a partition until its first fetch. Kafka has an empty one from the assignment on.",
		context: `^(Describe|Delete)ShareGroupOffsets`, field: `LeaderEpoch$|Topics\[a\](.ErrorCode)?$|Partitions\[\d\]$`, ours: `-1|absent|UNKNOWN_TOPIC_OR_PARTITION|.*StartOffset:-1\W*`,
		example: shareGroup + "DescribeShareGroupOffsets",
	},
	{
		reason: "Share responses carry no leader hints. Kafka sends zeros.",
		field:  `^Share.*CurrentLeader`, ours: "-1",
		example: shareGroup + "ShareFetch; ShareAcknowledge",
	},
	{
		reason:  "An acknowledgement of a record that the session has not locked always gets the same error.",
		context: `mistake=not-acquired`, ours: "INVALID_RECORD_STATE",
		example: shareGroup + "ShareFetch; ShareAcknowledge mistake=not-acquired",
	},
	{
		reason:  "Teralog accepts more: only the last delivery is made alone. Kafka already shrinks the one before.",
		context: `^ShareFetch`, field: `Deliveries$`, ours: `.*#4.*`, diverges: true,
		example: shareGroup + strings.Repeat("ShareFetch; ShareAcknowledge ack=release; ", 3) + "ShareFetch",
	},
	{
		reason:  "A consumer gets only the records that it has acquired, so a part of a batch is rebuilt, without compression.",
		context: `^ShareFetch`, field: `Codec$`, ours: "none",
		example: withTopic + "StartSharesAtEarliest; Produce records=3 codec=gzip; ShareGroupHeartbeat; ShareFetch records=1",
	},
}
