// Package wiretext writes and recognizes the sentences in responses that programs act on, because
// no code or field tells the case apart. Other releases depend on each sentence, so none may be reworded.
// A new case gets an error code or a field instead.
package wiretext

import "strings"

// TLSOnly is the message with which a TLS listener refuses a plaintext client.
const TLSOnly = "this address speaks TLS only"

// IsTLSOnly reports whether err quotes TLSOnly. A broker passes the refusal of a mirror's source on as text.
func IsTLSOnly(err error) bool { return strings.Contains(err.Error(), TLSOnly) }

const topicCausePrefix = "the partitions of topic "

// PartitionsChanged returns the cause of a rebalance that follows a change of a topic's partitions.
func PartitionsChanged(topic string) string { return topicCausePrefix + topic + " changed" }

// TopicOfCause returns the topic that the cause of a rebalance names, if any, and the cause without that name.
func TopicOfCause(cause string) (topic, redacted string, ok bool) {
	rest, ok := strings.CutPrefix(cause, topicCausePrefix)
	if !ok {
		return "", cause, false
	}
	topic, change, _ := strings.Cut(rest, " ")
	return topic, "the partitions of a topic " + change, true
}

// SettingChange is the detail of a cluster file's change that sets key.
func SettingChange(key, from, to string) string { return key + ": " + from + " -> " + to }

// ParseSettingChange returns the key and the new value, possibly in quotes, of a SettingChange.
func ParseSettingChange(detail string) (key, to string, ok bool) {
	key, values, _ := strings.Cut(detail, ": ")
	_, to, ok = strings.Cut(values, " -> ")
	return key, to, ok
}
