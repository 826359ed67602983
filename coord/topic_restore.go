package coord

import "github.com/teralog/teralog/wire"

// RestoreTopic creates a topic and, in the same entry, one item of Table for each
// partition, so that no leader ever sees the topic without them. The key is the
// partition's PartitionID.String.
type RestoreTopic struct {
	Topic  CreateTopic
	Table  string
	Values [][]byte // by partition
}

func (c RestoreTopic) requestID() wire.UUID { return c.Topic.Request }

func (c RestoreTopic) code(f *codec) Command {
	codeUUID(f, &c.Topic.Request)
	codeString(f, &c.Topic.Name)
	codeInt(f, &c.Topic.Partitions)
	codeInt(f, &c.Topic.Replication)
	codeList(f, &c.Topic.Settings, codeSetting)
	codeString(f, &c.Table)
	codeList(f, &c.Values, codeBytes)
	return c
}

func (c RestoreTopic) decide(d *decision) error {
	if c.Topic.ValidateOnly || len(c.Values) != int(c.Topic.Partitions) {
		return invalid("a restore takes one value for each partition and has no dry run")
	}
	// This cluster's defaults must not expire what is being restored.
	if config, settings, err := parseSettings(CanonicalSettings(c.Topic.Settings)); err == nil {
		c.Topic.Settings = pinned(config, settings, d.image.defaults)
	}
	if err := c.Topic.create(d, byRestore); err != nil {
		return err
	}
	var put Put
	for n, value := range c.Values {
		id := wire.PartitionID{Topic: d.result.Topic, Partition: int32(n)}
		put.Ops = append(put.Ops, Op{Table: c.Table, Key: id.String(), Value: value})
	}
	return put.decide(d)
}
