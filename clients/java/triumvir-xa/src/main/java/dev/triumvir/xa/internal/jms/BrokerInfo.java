package dev.triumvir.xa.internal.jms;

import dev.triumvir.xa.internal.link.Addresses;
import dev.triumvir.xa.internal.link.ServerInfo;
import dev.triumvir.xa.internal.link.Site;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.Optional;
import javax.transaction.xa.XAResource;

/**
 * Knows Artemis by its node id, which is in its journal, and ActiveMQ Classic by its name, because its id changes at each
 * start. The clients answer from memory, and follow a failover.
 */
record BrokerInfo(String location, XAResource driver, Object connection) implements ServerInfo {
    private static final ClassValue<Optional<Method>> NODE_ID = getter("getNodeId");
    private static final ClassValue<Optional<Method>> BROKER_NAME = getter("getBrokerName");

    private static ClassValue<Optional<Method>> getter(String name) {
        return new ClassValue<>() {
            @Override
            protected Optional<Method> computeValue(Class<?> type) {
                return Arrays.stream(type.getMethods())
                        .filter(method -> method.getName().equals(name) && method.getParameterCount() == 0)
                        .findAny();
            }
        };
    }

    private static Optional<String> read(ClassValue<Optional<Method>> getter, Object target) {
        Method method = getter.get(target.getClass()).orElse(null);
        try {
            return Optional.ofNullable(method == null ? null : method.invoke(target))
                    .map(Object::toString);
        } catch (ReflectiveOperationException e) {
            return Optional.empty();
        }
    }

    @Override
    public Site site() {
        String id =
                read(NODE_ID, driver).or(() -> read(BROKER_NAME, connection)).orElse("");
        return new Site(location, id, Site.Role.PRIMARY);
    }

    @Override
    public String address() {
        return Addresses.hosts(location).orElse("");
    }
}
