package clustersim

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// RunMirrored is RunPopulated for changes while a standby copies the idle topics.
func RunMirrored(size int, measure func(phase string, run func())) world.Report {
	c := newCluster(1, nil)
	return c.play(func() {
		source := population{c: c, client: c.newClient(), shares: newShares(c).(*shares), standby: c.newSite()}
		source.found()
		standby := population{c: source.standby, client: source.standby.newClient()}
		var last wire.PartitionID
		for n := 0; n < size && c.Violation == ""; n++ {
			name := fmt.Sprint("idle-", n)
			if n%2 == 1 {
				name = wire.DeadLetterTopic(name)
			}
			id := source.createTopic(name, nil)
			source.write(id, "writer")
			source.commit(fmt.Sprint("group-", n), id)
			if n%2 == 0 {
				last = id
			}
		}
		const repeats = 3
		var others []wire.PartitionID
		for n := range repeats {
			others = append(others, source.createTopic(fmt.Sprint("other-", n), nil))
		}
		var copied wire.MirrorPartition
		spec := wire.MirrorSpec{Name: mirroredTopic, Source: []string{address(1, clientPort)}, Topics: []string{"*idle-*"}, Groups: []string{"*"}}
		c.await("the mirror has no cut", func(done func()) {
			complete := func(m *wire.MirrorStatus) bool { return m.Cut.Time != 0 && len(m.Partitions) == size }
			standby.c.steerMirror(&wire.AlterMirrorRequest{Request: c.newID(), Action: wire.MirrorCreate, Spec: spec}, complete, func(m *wire.MirrorStatus) {
				copied = m.Partitions[size-1]
				done()
			})
		})
		source.pass(time.Minute)

		// A phase lasts for longer than the mirror puts off any work.
		repeat := func(phase string, change func(n int)) {
			measure(phase, func() {
				for n := range repeats {
					change(n)
					source.pass(12 * time.Second)
				}
			})
		}
		alter := func(p population, topic string, n int) {
			p.ask(&wire.AlterTopicRequest{Request: c.newID(), Name: topic, Set: []wire.Setting{{Key: "retention.age", Value: fmt.Sprint(n+10, "d")}}})
		}
		transfer := func(p population, id wire.PartitionID) {
			p.ask(&wire.AlterClusterRequest{Request: c.newID(), Action: wire.ClusterTransferLeader, Partition: id, Node: wire.NoNode})
		}
		repeat("no change", func(int) {})
		repeat("changes of a copy's setting", func(n int) { alter(standby, copied.Topic, n) })
		repeat("changes of a copy's leader", func(int) { transfer(standby, copied.ID) })
		repeat("changes of a source topic's setting", func(n int) { alter(source, "idle-0", n) })
		repeat("changes of the standby's own topics", func(n int) {
			id := standby.createTopic(fmt.Sprint("own-", n), nil)
			standby.pass(6 * time.Second) // so that the groups' sampler sees it at every size
			standby.ask(&wire.DeleteTopicRequest{Request: c.newID(), ID: id.Topic})
		})
		repeat("changes of the source's other topics", func(n int) {
			alter(source, fmt.Sprint("other-", n), n)
			transfer(source, others[n])
			source.pass(3 * time.Second)
			source.ask(&wire.DeleteTopicRequest{Request: c.newID(), ID: others[n].Topic})
		})
		repeat("cuts after records", func(int) { source.write(last, "writer") })
		repeat("cuts after offsets", func(n int) { source.commit(fmt.Sprint("new-group-", n), last) })
		repeat("cuts after changes of a source topic's leader", func(int) { transfer(source, last) })
		repeat("cuts after new topics in the source", func(n int) { source.createTopic(fmt.Sprint("unmirrored-", n), nil) })
	})
}
