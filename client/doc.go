// Package client produces to, consumes from and administers a Teralog cluster.
//
// A Client is a handle on one cluster. It makes admin calls and creates producers
// and consumers, each with its own connections:
//
//	c, err := client.New(client.Options{Servers: []string{"127.0.0.1:7400"}})
//	p, err := c.NewProducer(client.ProducerOptions{})
//	ack, err := p.Produce(ctx, client.Record{Topic: "orders", Key: key, Value: value})
//
// Produce waits for one acknowledgement. ProduceAsync passes it to a callback.
// ProduceAll takes many records at once and is the cheapest per record.
//
// # Delivery
//
// Producers are idempotent by default: their retries never duplicate or reorder
// the records of a partition. An error that wraps ErrIndefinite, for example
// after a timeout, means that the record may be in the log or appear later, so
// producing it again may duplicate it. Any other error means that the record will
// never be in the log.
//
// # Consuming
//
// Assign partitions to a [Consumer], and call Poll in a loop:
//
//	x, err := c.NewConsumer(client.ConsumerOptions{})
//	err = x.AssignTopic(ctx, "orders", client.Range{From: client.Start()})
//	records, err := x.Poll(ctx)
//
// Consumers return committed records only: they leave out aborted transactions, and
// wait at an open one. ConsumerOptions.ReadUncommitted asks for every record.
//
// A Consumer never skips records unless told to. It stops a partition with a
// *FetchError if its position is out of range, the log was truncated below it,
// a batch is damaged, or the topic was deleted.
//
// # Groups and handlers
//
// A [GroupConsumer] shares partitions among the members of a group. Each Poll
// lets it commit the records of the one before:
//
//	g, err := c.NewGroupConsumer(client.GroupOptions{Group: "billing", Topics: []string{"orders"}})
//	defer g.Close()
//	for {
//		records, err := g.Poll(ctx)
//		...
//	}
//
// [Client.Handle] calls a function for each record, and [Client.HandleBatch] for many.
// An error leads to retries and at last to a dead letter:
//
//	o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: "billing", Topics: []string{"orders"}}}
//	err := c.Handle(ctx, o, func(ctx context.Context, d client.Delivery) error {
//		return charge(ctx, d.Key, d.Value) // client.Permanent(err) skips the retries
//	})
//
// # Transactions and delays
//
// [Client.NewTxnProducer] writes to several partitions atomically, and
// [Client.Process] is an exactly-once consume-transform-produce loop.
// [Producer.Schedule] delivers a record at a later time.
//
// # Administration
//
// [Client.Operator] returns an [Operator], which has every administrative call. It embeds
// the [Client], whose calls manage topics, groups, users and brokers, and adds cluster
// files, broker settings and backups. An error that wraps [ErrUnanswered] means that
// the change may have been made. Newer calls fail until the cluster's upgrade is
// finished; see docs/operate/upgrades.md.
//
// # Calls by subject
//
// An [Operator] has all of these calls, and a [Client] those outside parentheses.
//
//	Records       NewProducer, NewConsumer, Lookup, Offset, Offsets
//	Groups        NewGroupConsumer, ListGroups, DescribeGroup, DeleteGroup,
//	              GroupOffsets, SetGroupOffsets, DeleteGroupOffsets,
//	              RemoveGroupMember
//	              (AlterGroup, GroupSettings, GroupDetails, IsQueue)
//	Handlers      Handle, HandleBatch, DeadLetters, Redrive
//	Transactions  NewTxnProducer, Process, ListTxns, DescribeTxn, AbortTxn
//	Delays        ListDelays, ListDelaysByKey, SearchDelays, CancelDelay, CancelDelaysByKey
//	Topics        CreateTopic, ListTopics, DescribeTopics, AlterTopic,
//	              Partitions, AddPartitions, DeleteTopic, UndeleteTopic
//	              (AddPartitionsOn, AlterTopicDefaults, BacklogWarnings,
//	              RackWarnings)
//	Stored data   Trim, CompactTopic, PurgeTopic, DescribeTier, RestoreTopic
//	              (HoldTopic, ReleaseHold, StoreKeys)
//	Erasures      (PlanErasure, SearchTopic, ListErasures, DescribeErasure,
//	              AwaitErasure)
//	Replicas      ListPartitions, TransferLeader, MovePartitions,
//	              SetMoveThrottle, ElectUnclean, SkipDamage (SetNodeThrottle)
//	Brokers       DescribeCluster, DrainNode, UndrainNode, DecommissionNode,
//	              SetVoters, UpgradeCluster
//	              (BrokerSettings, AlterBrokerSettings, PredictOutage)
//	Monitoring    Health, Events, Recovery (Traffic, RecentBatches)
//	Users         CreateUser, ListUsers, AlterUser, AlterRoles, SetPassword,
//	              DeleteUser (ImportUser, RemoveUser, Logins, RequireLogins)
//	ACLs          CreateACLs, ListACLs, CheckACL, DeleteACLs
//	Quotas        SetQuota, ListQuotas (SetClientQuotas, ListClientQuotas)
//	Audit trail   ReadAudit (ScanAudit, AuditHeads, ProbeHiddenAuditHeads)
//	Mirrors       CreateMirror, ListMirrors, DescribeMirror, UpdateMirror,
//	              PauseMirror, ResumeMirror, PromoteMirror, DeleteMirror
//	              (Mirrors)
//	Backups       (Backups)
//	Cluster file  (Export, Plan, Apply)
//	The handle    Operator, LastError, Close
//
// # Failures
//
// The client retries and follows leader changes by itself. LastError returns the
// failure being retried. Timeouts wrap it, so test for them with errors.Is.
// A call whose context has ended fails, even if it would not have to wait.
//
// # Memory
//
// A producer copies its records. Records returned by Poll are valid until the
// next Poll, also after Close. BufferBytes bounds the memory of both.
package client
