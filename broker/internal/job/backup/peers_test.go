package backup

import (
	"reflect"
	"testing"

	"github.com/teralog/teralog/wire"
)

// These orders and their JSON keys were released. A new request gets a message in package peer instead.
func TestOrdersAreFrozen(t *testing.T) {
	const job, token = `"Job":"j","Metadata":7`, `,"Token":[1,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"Limit":9`
	const target = `,"Target":{"Topic":2,"Partition":3}`
	e := envelope{"j", 7}
	a, count := cutAttempt{e, wire.UUID{1}, 9}, countOrder{e, wire.PartitionID{Topic: 2, Partition: 3}}
	tried := 0
	f := func(o any, round, rest string) {
		t.Helper()
		tried++
		req, want := newOrder(o), `{"Round":"`+round+`",`+job+rest+"}\n"
		if parsed, metadata, err := parseOrder(req); req.Body != want || !reflect.DeepEqual(parsed, o) || metadata != 7 || err != nil {
			t.Errorf("got %s, read as %+v, %v; want %s", req.Body, parsed, err, want)
		}
	}
	f(surveyOrder{a}, "survey", token)
	f(holdOrder{a}, "hold", token)
	f(markGroupsOrder{a}, "mark-groups", token)
	f(markDelaysOrder{a}, "mark-delays", token)
	f(markTopicsOrder{a}, "mark-topics", token)
	f(releaseOrder{a}, "release", token)
	f(collectOrder{a}, "collect", token)
	f(pauseOrder{a}, "pause-cuts", token)
	f(pageOrder{a, 4}, "mirror-cuts", token+`,"From":4`)
	f(copyOrder{e, 5, bitmap{1}}, "copy", `,"Plan":5,"Done":"AQ=="`)
	f(probeOrder{e}, "probe", "")
	f(count, "count-delays", target)
	f(applyOrder{count, []byte{1}}, "apply-delays", target+`,"Part":"AQ=="`)
	if len(rounds) != tried {
		t.Errorf("there are %d orders, and %d were released", len(rounds), tried)
	}
	if _, _, err := parseOrder(&wire.BackupRequest{Body: `{"Round":"new"}`}); err == nil {
		t.Error("an unknown round is accepted")
	}
}
