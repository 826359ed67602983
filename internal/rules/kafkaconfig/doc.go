// Package kafkaconfig describes Kafka's topic settings and what they mean here.
//
// A setting that a Kafka client gives is stored as it was given, under Prefix and its
// name, so that it reads back unchanged. It takes the place of its native counterpart,
// if it has one: a topic holds one or the other. Translate derives the native values,
// moved into the native bounds.
//
// Every broker translates stored settings for itself, so a value that was once accepted
// must stay valid and keep its meaning.
package kafkaconfig
