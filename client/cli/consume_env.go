package cli

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordjson"
)

const (
	maxEnvKeyBytes = 16 << 10
	maxEnvBytes    = 127 << 10 // Linux takes 128 KiB for one variable
)

// recordEnv leaves the key empty, and a header out, if the environment cannot hold it.
func recordEnv(d client.Delivery) []string {
	if len(d.Key) > maxEnvKeyBytes {
		d.Key = nil
	}
	keyHex := hex.EncodeToString(d.Key)
	if bytes.IndexByte(d.Key, 0) >= 0 {
		d.Key = nil
	}
	env := []string{
		"TERALOG_RECORD_TOPIC=" + d.Topic,
		fmt.Sprint("TERALOG_RECORD_PARTITION=", d.Partition),
		fmt.Sprint("TERALOG_RECORD_OFFSET=", d.Offset),
		fmt.Sprint("TERALOG_RECORD_TIME=", d.Time),
		fmt.Sprint("TERALOG_RECORD_ATTEMPT=", d.Attempt),
		"TERALOG_RECORD_KEY=" + string(d.Key),
		"TERALOG_RECORD_KEY_HEX=" + keyHex,
	}
	if d.Edited {
		env = append(env, "TERALOG_RECORD_EDITED=1")
	}
	if all := recordjson.AppendHeaders(nil, d.Headers); len(all) <= maxEnvBytes {
		env = append(env, "TERALOG_RECORD_HEADERS="+string(all))
	}
	for _, h := range d.Headers { // the last of a name wins
		if bytes.IndexByte(h.Value, 0) < 0 {
			env = append(env, "TERALOG_RECORD_HEADER_"+strings.Map(variableRune, string(h.Key))+"="+string(h.Value))
		}
	}
	return env
}

// variableRune maps a character of a header's name to one that a shell takes in a variable's name.
func variableRune(r rune) rune {
	switch {
	case 'a' <= r && r <= 'z':
		return r - 'a' + 'A'
	case 'A' <= r && r <= 'Z', '0' <= r && r <= '9':
		return r
	}
	return '_'
}

// isRecordVariable finds what an outer consume --exec has set for its own record.
func isRecordVariable(entry string) bool { return strings.HasPrefix(entry, "TERALOG_RECORD_") }
