<?xml version="1.0"?>
<!DOCTYPE suppressions PUBLIC "-//Checkstyle//DTD SuppressionFilter Configuration 1.2//EN"
    "https://checkstyle.org/dtds/suppressions_1_2.dtd">
<!-- Exceptions from the style of Google, by which `make lint` checks the library. -->
<suppressions>
  <!-- The name is the same in all languages. -->
  <suppress checks="PackageName" files="."/>
  <!-- These programs are built without Maven, so they need no folder for each package. -->
  <suppress checks="PackageDeclaration" files="/(conformance|bench)/|/Report\.java$"/>
  <!-- The README quotes and explains these beans. -->
  <suppress checks="MissingJavadocMethod" files="/LeaseBeans\.java$"/>
  <!-- This file is generated. -->
  <suppress checks="." files="/Sql\.java$"/>
</suppressions>
