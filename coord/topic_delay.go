package coord

import (
	"fmt"
	"strings"

	"github.com/teralog/teralog/wire"
)

const keyDelayTarget = "delay.target"

// InvalidDelaysSuffix follows a delay topic's name in that of the topic for its
// undeliverable records.
const InvalidDelaysSuffix = ".invalid"

// checkDelayTarget returns why t, with so many partitions, cannot feed its delay.target.
func (i *Image) checkDelayTarget(t *Topic, partitions int) error {
	name := t.Config.DelayTarget
	refuse := func(format string, args ...any) error {
		return wire.Errorf(wire.CodeInvalidSetting, "delay.target=%s: %s", name, fmt.Sprintf(format, args...))
	}
	switch target := i.Topic(name); {
	case name == "":
		return nil
	case len(t.Name+InvalidDelaysSuffix) > wire.MaxName:
		return refuse("a delay topic's name has at most %d characters", wire.MaxName-len(InvalidDelaysSuffix))
	case strings.HasSuffix(t.Name, InvalidDelaysSuffix) || strings.HasSuffix(name, InvalidDelaysSuffix):
		return refuse("names that end in %s are for undeliverable records", InvalidDelaysSuffix)
	case name == t.Name || target != nil && target.Config.DelayTarget != "":
		return refuse("the target is a delay topic itself")
	case target == nil:
		return refuse("create that topic first")
	case len(target.States) < partitions:
		return refuse("records keep their partition, but the target has %d partitions and %s would have %d", len(target.States), t.Name, partitions)
	}
	return nil
}
