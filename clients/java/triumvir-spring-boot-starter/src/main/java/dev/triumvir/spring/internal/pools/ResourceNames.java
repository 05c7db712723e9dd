package dev.triumvir.spring.internal.pools;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.support.SimpleInstantiationStrategy;
import org.springframework.context.annotation.Bean;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.DigestUtils;

/**
 * Names a resource after the bean that is being created: Boot's wrapper interfaces pass no name. If a bean has several
 * resources, each name gets a hash of the address, because another instance may wrap them in another order. So the
 * names are final only when the bean's method has returned.
 */
public final class ResourceNames implements BeanPostProcessor {
    /** With a hash and a number, the name still has at most 32 characters. */
    private static final int BEAN_NAME_MAX = 19;

    private static final int HASH_DIGITS = 8;

    /** A pool that can close and open again under another name. */
    interface Resource {
        /** It is closed when this is called. */
        void setName(String name);

        /** Wraps the driver's object, unless that is done. */
        void open();

        /** Undoes {@link #open}, if that was called. */
        void withdraw();
    }

    private static final class Member {
        final Resource resource;
        final String address;
        String name;

        Member(Resource resource, String address) {
            this.resource = resource;
            this.address = address;
        }
    }

    private final Map<String, List<Member>> byBean = new HashMap<>();
    private final List<Resource> waiting = new ArrayList<>();

    /** The resource opens when the bean is there, or at its first use. */
    public synchronized void add(Resource resource, Object driver, String nameOfBoot) {
        Method method = SimpleInstantiationStrategy.getCurrentlyInvokedFactoryMethod();
        if (method == null || method.getDeclaringClass().getName().startsWith("org.springframework.boot.")) {
            resource.setName(nameOfBoot);
            resource.open();
            return;
        }
        Bean annotation = AnnotatedElementUtils.findMergedAnnotation(method, Bean.class);
        String bean = annotation == null || annotation.name().length == 0 ? method.getName() : annotation.name()[0];
        List<Member> members = byBean.computeIfAbsent(bean, any -> new ArrayList<>());
        members.add(new Member(resource, address(driver)));
        members.sort(Comparator.comparing(member -> member.address));
        Map<String, Integer> uses = new HashMap<>();
        for (Member member : members) {
            String name = members.size() == 1 ? bean : hashed(bean, member.address);
            int number = uses.merge(name, 1, Integer::sum);
            rename(member, number == 1 ? name : name + "-" + number);
        }
    }

    @Override
    public synchronized Object postProcessBeforeInitialization(Object bean, String name) {
        List<Resource> named = List.copyOf(waiting);
        waiting.clear();
        named.forEach(Resource::open);
        return bean;
    }

    private void rename(Member member, String name) {
        if (!name.equals(member.name)) {
            member.name = name;
            member.resource.withdraw();
            member.resource.setName(name);
            if (!waiting.contains(member.resource)) {
                waiting.add(member.resource);
            }
        }
    }

    /** Parameters can differ between instances. They only order the resources that have one hash. */
    private static String hashed(String bean, String address) {
        String hash = DigestUtils.md5DigestAsHex(address.replaceAll("\\?[^,)]*", "").getBytes(UTF_8));
        return bean.substring(0, Math.min(bean.length(), BEAN_NAME_MAX)) + "-" + hash.substring(0, HASH_DIGITS);
    }

    /** The user and the URL, without passwords. */
    private static String address(Object driver) {
        String url = properties(driver, "getUrl", "getURL", "getBrokerURL", "toURI");
        String place = url.isEmpty() ? properties(driver, "getServerName", "getPortNumber", "getDatabaseName") : url;
        return properties(driver, "getUser", "getUserName") + " "
                + place.replaceAll("(?i)password=[^;& ]*|/[^/@ ?]*@", "");
    }

    private static String properties(Object driver, String... getters) {
        return Stream.of(getters).flatMap(getter -> property(driver, getter)).distinct().collect(joining(" "));
    }

    private static Stream<String> property(Object driver, String getter) {
        try {
            return Stream.ofNullable(driver.getClass().getMethod(getter).invoke(driver)).map(Object::toString);
        } catch (ReflectiveOperationException e) {
            return Stream.empty();
        }
    }
}
