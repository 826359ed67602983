package coord

import (
	"fmt"

	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// keyKafkaCompression stores compression.type, however it was given. Topics from before level 6
// already have that key.
const keyKafkaCompression = kafkaconfig.Prefix + kafkaconfig.CompressionType

var compressionSetting = TopicSetting{
	Key: kafkaconfig.CompressionType, Default: "producer", Bounds: "producer, uncompressed, gzip, snappy, lz4, zstd",
	Doc:    "the codec into which the leader converts batches, except those that a native producer has compressed; with producer it changes no batch",
	parse:  parseCompression,
	inside: func(*TopicConfig) bool { return true },
	format: formatCompression,
}

func parseCompression(c *TopicConfig, s string) error {
	c.Compression, c.uncompressed = wire.None, s == "uncompressed"
	for _, codec := range []wire.Codec{wire.Gzip, wire.Snappy, wire.LZ4, wire.Zstd} {
		if s == codec.String() {
			c.Compression = codec
		}
	}
	if formatCompression(c) != s {
		return fmt.Errorf("%.40q is not a codec", s)
	}
	return nil
}

// KeepsCodecs reports whether compression.type is producer, with which leaders change no batch.
func (c *TopicConfig) KeepsCodecs() bool { return c.Compression == wire.None && !c.uncompressed }

func formatCompression(c *TopicConfig) string {
	switch {
	case c.uncompressed:
		return "uncompressed"
	case c.KeepsCodecs():
		return "producer"
	}
	return c.Compression.String()
}

// storedKey returns the key under which a topic keeps the setting.
func (s *TopicSetting) storedKey() string {
	if s.Key == kafkaconfig.CompressionType {
		return keyKafkaCompression
	}
	return s.Key
}
