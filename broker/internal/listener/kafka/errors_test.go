package kafka

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

func TestUncertainWritesStayUncertain(t *testing.T) {
	for code := wire.Code(1); !strings.HasPrefix(code.Error(), "CODE_"); code++ {
		got := produceErrors.code(code)
		uncertain := got == protocol.RequestTimedOut || got == protocol.NotEnoughReplicasAfterAppend
		if got == protocol.OK || uncertain == code.Definite() {
			t.Errorf("%v becomes Kafka's code %d", code, got)
		}
	}
}
