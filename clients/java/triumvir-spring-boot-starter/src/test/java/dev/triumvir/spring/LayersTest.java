package dev.triumvir.spring;

import com.tngtech.archunit.core.domain.JavaClasses;
import com.tngtech.archunit.core.importer.ClassFileImporter;
import com.tngtech.archunit.core.importer.ImportOption;
import com.tngtech.archunit.library.Architectures;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Which package of the starter may use which. */
class LayersTest {
    private static final String ROOT = "dev.triumvir.spring";
    private static final JavaClasses CLASSES = new ClassFileImporter()
            .withImportOption(new ImportOption.DoNotIncludeTests())
            .importPackages(ROOT);

    @Test
    void eachPackageUsesOnlyThoseBelowIt() {
        var layers = Architectures.layeredArchitecture().consideringOnlyDependenciesInLayers();
        for (String name : List.of("support", "pools", "guard", "observe", "outbox")) {
            layers = layers.layer(name).definedBy(ROOT + ".internal." + name);
        }
        layers.whereLayer("support").mayNotAccessAnyLayer()
                .whereLayer("outbox").mayNotAccessAnyLayer()
                .whereLayer("observe").mayOnlyAccessLayers("support")
                .whereLayer("pools").mayOnlyAccessLayers("support")
                .whereLayer("guard").mayOnlyAccessLayers("support", "pools")
                .ensureAllClassesAreContainedInArchitectureIgnoring(ROOT)
                .check(CLASSES);
    }
}
