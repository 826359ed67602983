// Package backlog keeps a topic from outrunning the groups in its setting backlog.groups.
//
// Every broker with a replica of such a topic runs a watcher. In each round it tells each group's
// coordinator of the backlog in the partitions that it leads, and learns the group's offsets and
// the other leaders' backlog. Followers take part so that they know both when they are elected.
// Nothing is stored. A topic on hold has a watcher too, since all of it is a backlog for the disks.
//
//   - Retention deletes a segment only on offsets that the coordinators have confirmed after
//     the segment expired. Without their responses it deletes nothing.
//   - A broker assumes that each other leader has taken as many bytes as it has itself since
//     it last heard of them. So the limit also holds, roughly, without a coordinator.
//   - Producers are slowed by refusals with a time to retry. A delayed response would hold up
//     the other topics of its request, and of its connection.
//
// Retention also waits for the strict queues in backlog.queues. The topic's owner has not asked for
// that, so they count for no limit, and give way when space runs out (queues.go).
//
// The built-in periods for records and tombstones wait for every group, within a grace. Nearly all topics have
// them, so those get no watcher: a replica's wait begins when something in it expires (waits.go).
package backlog
