// Package topicchange says what a change of a topic's settings will do, in the same words for
// the commands and the console. It only advises: the brokers decide what is valid.
package topicchange
