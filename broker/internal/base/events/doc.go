// Package events keeps a broker's recent operational events and copies them to
// its log, to a file that survives restarts, and to HTTP subscribers.
//
// Every reader goes at its own pace and learns how many events it missed, so a
// slow client, disk or log never delays the code that adds an event.
package events
