package meta

import (
	"github.com/teralog/teralog/wire"
)

// IsHandlerTopic reports whether a topic's own consumer trims what it has finished.
func IsHandlerTopic(name string) bool { return wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name) }

// The lengths to which wire.RetryTopic cuts its arguments.
const MaxGroupPart, maxSourcePart = 100, 120

// SourcePart returns what the name of a retry topic keeps of its source's.
func SourcePart(source string) string { return source[:min(len(source), maxSourcePart)] }
