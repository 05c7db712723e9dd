package triumvir

import (
	"errors"
	"fmt"
	"time"
)

// Received has what [MessageID] needs of a message. Fill it from your broker's client.
type Received struct {
	Headers map[string]string
	// The position of a record of Kafka.
	Topic     string
	Partition int32
	Offset    int64
	Timestamp time.Time
}

// MessageID returns the id of a message of Kafka or NATS, for [Once]. It is the same in each delivery.
//
// If header is empty, it takes the id that Triumvir has given to the message, unless that was copied from a record of
// another topic. Otherwise a record's id is its position, which differs if a relay publishes it twice. So name the
// header in which such a relay puts its own id. The message must then have it.
func MessageID(message Received, header string) (string, error) {
	headers := message.Headers
	topic, hasTopic := headers["triumvir_topic"]
	switch {
	case header != "" && headers[header] == "":
		return "", fmt.Errorf("triumvir: the message lacks the header %q", header)
	case header != "":
		return headers[header], nil
	case message.Topic == "" && headers["Nats-Msg-Id"] != "":
		return headers["Nats-Msg-Id"], nil
	case message.Topic == "":
		return "", errors.New("triumvir: the message has no id: give a record its Topic, or take an id from the content")
	case headers["triumvir_id"] != "" && (!hasTopic || topic == message.Topic):
		return headers["triumvir_id"], nil
	}
	return fmt.Sprintf("%s/%d/%d/%d", message.Topic, message.Partition, message.Offset, message.Timestamp.UnixMilli()), nil
}
