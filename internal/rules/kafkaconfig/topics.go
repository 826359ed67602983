package kafkaconfig

// IsInternalTopic reports whether Kafka keeps its own state under a topic name. Tools
// would take an ordinary topic of that name for such state.
func IsInternalTopic(name string) bool {
	switch name {
	case "__consumer_offsets", "__transaction_state", "__share_group_state", "__remote_log_metadata", "__cluster_metadata":
		return true
	}
	return false
}
