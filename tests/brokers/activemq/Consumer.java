import jakarta.jms.*;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.stream.Collectors;

/**
 * A JMS client. Arguments: the class of a connection factory, and its URL. It reads `take DESTINATION` or `send QUEUE TEXT`,
 * and answers each with a line of JSON: the messages that it has consumed, or the text of an error.
 */
public class Consumer {
    static final String TOPIC = "topic://";

    public static void main(String[] arguments) throws Exception {
        var factory = (ConnectionFactory) Class.forName(arguments[0]).getConstructor(String.class).newInstance(arguments[1]);
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line; (line = input.readLine()) != null; ) {
            String answer;
            try (var connection = factory.createConnection("admin", "admin")) {
                connection.setClientID("consumer");
                connection.start();
                answer = obey(connection.createSession(true, Session.SESSION_TRANSACTED), line.split(" ", 3));
            } catch (JMSException failure) {
                answer = json(failure);
            }
            output.println(answer);
        }
        System.exit(0);
    }

    static String obey(Session session, String[] words) throws JMSException {
        var messages = new ArrayList<String>();
        String name = words[1];
        if (words[0].equals("send")) {
            session.createProducer(session.createQueue(name)).send(session.createTextMessage(words[2]));
        } else {
            var consumer = name.startsWith(TOPIC)
                    ? session.createDurableSubscriber(session.createTopic(name.substring(TOPIC.length())), "all")
                    : session.createConsumer(session.createQueue(name));
            for (Message message; (message = consumer.receive(100)) != null; ) messages.add(describe(message));
        }
        session.commit();
        return messages.toString();
    }

    static String describe(Message message) throws JMSException {
        var fields = new TreeMap<String, Object>();
        for (Enumeration<?> names = message.getPropertyNames(); names.hasMoreElements(); ) {
            String name = (String) names.nextElement();
            fields.put(name, message.getObjectProperty(name));
        }
        fields.put("JMSMessageID", message.getJMSMessageID());
        fields.put("JMSTimestamp", message.getJMSTimestamp());
        fields.put("JMSPriority", message.getJMSPriority());
        fields.put("JMSDeliveryMode", message.getJMSDeliveryMode());
        fields.put("JMSXGroupID", message.getStringProperty("JMSXGroupID"));
        if (message instanceof TextMessage text) {
            fields.put("TextMessage", text.getText());
        } else if (message instanceof BytesMessage bytes) {
            var content = new byte[(int) bytes.getBodyLength()];
            bytes.readBytes(content);
            fields.put("BytesMessage", HexFormat.of().formatHex(content));
        }
        return fields.entrySet().stream()
                .filter(field -> field.getValue() != null)
                .map(field -> json(field.getKey()) + ":" + json(field.getValue()))
                .collect(Collectors.joining(",", "{", "}"));
    }

    static String json(Object value) {
        var text = new StringBuilder("\"");
        for (char one : value.toString().toCharArray()) {
            text.append(one < ' ' || one == '"' || one == '\\' ? String.format("\\u%04x", (int) one) : one);
        }
        return text.append('"').toString();
    }
}
