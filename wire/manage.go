package wire

// ManageRequest measures activity, changes brokers' settings, or exports or applies a
// cluster file. Body is a JSON object; docs/reference/protocol.md describes each Action.
//
//wire:api 74 memory=4
//wire:long Action Body
type ManageRequest struct{ Action, Body string }

// ManageResponse holds the JSON value that responds to a ManageRequest.
//
//wire:long Body
type ManageResponse struct{ Body string }
