package retry

import (
	"fmt"

	"github.com/teralog/teralog/wire"
)

// ExplainDenial says what a DENIED without a message means for a topic. It uses only what the
// request named, so it does not reveal whether the topic exists.
func ExplainDenial(op wire.Op, topic string) string {
	return fmt.Sprintf("the user needs the %[1]v permission on topic %[2]q; `teralog acl check --topic %[2]s --op %[1]v --principal USER` shows the deciding rule", op, topic)
}
