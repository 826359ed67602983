package coord

import "github.com/teralog/teralog/wire"

// A Placement names the brokers of new partitions.
type Placement struct {
	Replicas [][]wire.NodeID // for each new partition, the preferred leader first
}

// Check returns INVALID_REQUEST unless p puts that many partitions on that many different
// brokers each.
func (p *Placement) Check(i *Image, partitions, replication int) error {
	if len(p.Replicas) != partitions {
		return invalid("replicas are given for %d partitions, but %d are to be created", len(p.Replicas), partitions)
	}
	for _, nodes := range p.Replicas {
		switch {
		case len(nodes) == 0 || len(nodes) > MaxReplicas || len(with(nil, nodes...)) < len(nodes):
			return invalid("the replicas of a partition are 1 to %d different nodes", MaxReplicas)
		case len(nodes) != replication:
			return invalid("every partition must have %d replicas, not %v", replication, nodes)
		}
		for _, node := range nodes {
			if i.Broker(node) == nil {
				return invalid("node %d is not a member of the cluster", node)
			}
		}
	}
	return nil
}

// place places count new partitions as manual says, or by itself if that is nil.
func (p *placer) place(count, replication int, manual *Placement) ([]*Partition, error) {
	if manual == nil {
		return p.partitions(count, replication)
	}
	err := manual.Check(p.d.image, count, replication)
	states := make([]*Partition, count)
	for n := 0; n < count && err == nil; n++ {
		if err = p.d.reserveReplicas(p.topic, manual.Replicas[n]); err == nil {
			states[n], err = p.newPartition(manual.Replicas[n])
		}
		if err == error(errNoDirs) {
			err = invalid("none of the nodes %v is running and accepts new partitions", manual.Replicas[n])
		}
	}
	return states, err
}

// placed is the forwarded form of a command with a Placement, which the layouts of
// CreateTopic and AddPartitions predate. It decodes to that command.
type placed struct {
	Command   // without its placement
	placement Placement
}

// splitPlacement returns cmd as a placed, if it has a placement.
func splitPlacement(cmd Command) (placed, bool) {
	var p *Placement
	switch c := cmd.(type) {
	case CreateTopic:
		p, c.Placement = c.Placement, nil
		cmd = c
	case AddPartitions:
		p, c.Placement = c.Placement, nil
		cmd = c
	}
	if p == nil {
		return placed{}, false
	}
	return placed{cmd, *p}, true
}

func (c placed) code(f *codec) Command {
	codeList(f, &c.placement.Replicas, func(f *codec, nodes *[]wire.NodeID) { codeList(f, nodes, codeInt) })
	if !f.decoding() {
		f.out = appendCommand(f.out, c.Command)
		return c
	}
	switch number := f.in.U8(); number {
	case commandCreateTopic:
		inner := readCreateTopic(f.in)
		inner.Placement = &c.placement
		return inner
	case commandAddPartitions:
		inner := AddPartitions{Placement: &c.placement}
		return inner.code(f)
	default:
		f.in.Failf("command %d takes no placement", number)
		return nil
	}
}
