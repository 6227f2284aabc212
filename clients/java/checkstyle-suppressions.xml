<?xml version="1.0"?>
<!DOCTYPE suppressions PUBLIC "-//Checkstyle//DTD SuppressionFilter Configuration 1.2//EN"
    "https://checkstyle.org/dtds/suppressions_1_2.dtd">
<!-- Exceptions from the style of Google, by which `make lint` checks the library. -->
<suppressions>
  <!-- The name is the same in all languages. -->
  <suppress checks="PackageName" files="."/>
  <!-- This file is generated. -->
  <suppress checks="." files="/Sql\.java$"/>
</suppressions>
