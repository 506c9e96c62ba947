{%- macro address(party) -%}
      <cac:PostalAddress>
        {%- if !party.street.is_empty() %}
        <cbc:StreetName>{{ party.street }}</cbc:StreetName>
        {%- endif %}
        {%- if !party.city.is_empty() %}
        <cbc:CityName>{{ party.city }}</cbc:CityName>
        {%- endif %}
        {%- if !party.postcode.is_empty() %}
        <cbc:PostalZone>{{ party.postcode }}</cbc:PostalZone>
        {%- endif %}
        <cac:Country><cbc:IdentificationCode>{{ party.country }}</cbc:IdentificationCode></cac:Country>
      </cac:PostalAddress>
      {%- if !party.vat_id.is_empty() %}
      <cac:PartyTaxScheme>
        <cbc:CompanyID>{{ party.vat_id }}</cbc:CompanyID>
        <cac:TaxScheme><cbc:ID>VAT</cbc:ID></cac:TaxScheme>
      </cac:PartyTaxScheme>
      {%- endif %}
{%- endmacro -%}
<?xml version="1.0" encoding="UTF-8"?>
<{{ it.root() }} xmlns="urn:oasis:names:specification:ubl:schema:xsd:{{ it.root() }}-2"
         xmlns:cac="urn:oasis:names:specification:ubl:schema:xsd:CommonAggregateComponents-2"
         xmlns:cbc="urn:oasis:names:specification:ubl:schema:xsd:CommonBasicComponents-2">
  {%- if it.french.is_some() %}
  <cbc:CustomizationID>urn:cen.eu:en16931:2017</cbc:CustomizationID>
  {#- An invoice for services. #}
  <cbc:ProfileID>S1</cbc:ProfileID>
  {%- else if it.is_peppol() %}
  <cbc:CustomizationID>urn:cen.eu:en16931:2017#compliant#urn:fdc:peppol.eu:2017:poacc:billing:3.0</cbc:CustomizationID>
  <cbc:ProfileID>urn:fdc:peppol.eu:2017:poacc:billing:01:1.0</cbc:ProfileID>
  {%- else %}
  <cbc:CustomizationID>urn:cen.eu:en16931:2017</cbc:CustomizationID>
  {%- endif %}
  <cbc:ID>{{ it.number }}</cbc:ID>
  <cbc:IssueDate>{{ it.issued }}</cbc:IssueDate>
  {%- if let Some(credit) = it.credit %}
  <cbc:CreditNoteTypeCode>381</cbc:CreditNoteTypeCode>
  {#- Three characters between two number signs would be read as a subject code. #}
  <cbc:Note>{{ credit.reason.replace('#', "№") }}</cbc:Note>
  {%- else %}
  <cbc:DueDate>{{ it.due }}</cbc:DueDate>
  <cbc:InvoiceTypeCode>380</cbc:InvoiceTypeCode>
  {%- endif %}
  {%- if let Some(french) = it.french %}
  {%- for (code, text) in french.mentions %}
  <cbc:Note>#{{ code }}#{{ text }}</cbc:Note>
  {%- endfor %}
  {%- if french.is_routed %}
  <cbc:Note>#BAR#B2B</cbc:Note>
  {%- endif %}
  {%- endif %}
  <cbc:DocumentCurrencyCode>{{ it.currency }}</cbc:DocumentCurrencyCode>
  {%- if let Some(vat) = it.national_vat %}
  <cbc:TaxCurrencyCode>{{ vat.currency }}</cbc:TaxCurrencyCode>
  {%- endif %}
  {%- if !it.buyer_reference.is_empty() %}
  <cbc:BuyerReference>{{ it.buyer_reference }}</cbc:BuyerReference>
  {%- else if it.is_peppol() %}
  <cbc:BuyerReference>{{ it.buyer_id() }}</cbc:BuyerReference>
  {%- endif %}
  <cac:InvoicePeriod>
    <cbc:StartDate>{{ it.from }}</cbc:StartDate>
    <cbc:EndDate>{{ it.until }}</cbc:EndDate>
  </cac:InvoicePeriod>
  {%- if let Some(credit) = it.credit %}
  <cac:BillingReference>
    <cac:InvoiceDocumentReference>
      <cbc:ID>{{ credit.number }}</cbc:ID>
      <cbc:IssueDate>{{ credit.issued }}</cbc:IssueDate>
    </cac:InvoiceDocumentReference>
  </cac:BillingReference>
  {%- endif %}
  {%- for statement in it.statements %}
  <cac:AdditionalDocumentReference><cbc:ID>{{ statement }}</cbc:ID></cac:AdditionalDocumentReference>
  {%- endfor %}
  <cac:AccountingSupplierParty>
    <cac:Party>
      {%- if let Some((scheme, id)) = it.endpoint(it.seller_details.peppol_id) %}
      <cbc:EndpointID schemeID="{{ scheme }}">{{ id }}</cbc:EndpointID>
      {%- endif %}
      {%- if it.seller_registration().is_none() %}
      <cac:PartyIdentification><cbc:ID>{{ it.operator_id }}</cbc:ID></cac:PartyIdentification>
      {%- endif %}
      {% call address(it.seller) %}{% endcall %}
      {%- if !it.seller.tax_number.is_empty() %}
      <cac:PartyTaxScheme>
        <cbc:CompanyID>{{ it.seller.tax_number }}</cbc:CompanyID>
        <cac:TaxScheme><cbc:ID>FC</cbc:ID></cac:TaxScheme>
      </cac:PartyTaxScheme>
      {%- endif %}
      <cac:PartyLegalEntity>
        <cbc:RegistrationName>{{ it.seller.name }}</cbc:RegistrationName>
        {%- if let Some((scheme, id)) = it.seller_registration() %}
        <cbc:CompanyID schemeID="{{ scheme }}">{{ id }}</cbc:CompanyID>
        {%- else if !it.seller.registration.is_empty() %}
        <cbc:CompanyID>{{ it.seller.registration }}</cbc:CompanyID>
        {%- endif %}
      </cac:PartyLegalEntity>
      <cac:Contact>
        <cbc:Name>{{ it.seller.name }}</cbc:Name>
        {%- if !it.seller_details.phone.is_empty() %}
        <cbc:Telephone>{{ it.seller_details.phone }}</cbc:Telephone>
        {%- endif %}
        {%- if !it.seller.email.is_empty() %}
        <cbc:ElectronicMail>{{ it.seller.email }}</cbc:ElectronicMail>
        {%- endif %}
      </cac:Contact>
    </cac:Party>
  </cac:AccountingSupplierParty>
  <cac:AccountingCustomerParty>
    <cac:Party>
      {%- if let Some((scheme, id)) = it.endpoint(it.buyer_peppol_id) %}
      <cbc:EndpointID schemeID="{{ scheme }}">{{ id }}</cbc:EndpointID>
      {%- else %}
      <cac:PartyIdentification><cbc:ID>{{ it.buyer_id() }}</cbc:ID></cac:PartyIdentification>
      {%- endif %}
      {% call address(it.buyer) %}{% endcall %}
      <cac:PartyLegalEntity>
        <cbc:RegistrationName>{{ it.buyer.name }}</cbc:RegistrationName>
        {%- if let Some((scheme, id)) = it.buyer_registration() %}
        <cbc:CompanyID schemeID="{{ scheme }}">{{ id }}</cbc:CompanyID>
        {%- endif %}
      </cac:PartyLegalEntity>
    </cac:Party>
  </cac:AccountingCustomerParty>
  {%- if let Some(credit) = it.credit %}
  {#- Code 97 is clearing between partners, which the Dutch rules do not list. #}
  {%- if it.seller.country != "NL" %}
  <cac:PaymentMeans><cbc:PaymentMeansCode>97</cbc:PaymentMeansCode></cac:PaymentMeans>
  {%- endif %}
  <cac:PaymentTerms><cbc:Note>Set off against invoice {{ credit.number }}, or refunded</cbc:Note></cac:PaymentTerms>
  {%- else %}
  {%- if !it.seller.iban.is_empty() %}
  <cac:PaymentMeans>
    <cbc:PaymentMeansCode>{{ it.payment_means() }}</cbc:PaymentMeansCode>
    <cbc:PaymentID>{{ it.number }}</cbc:PaymentID>
    <cac:PayeeFinancialAccount>
      <cbc:ID>{{ it.seller.iban }}</cbc:ID>
      <cbc:Name>{{ it.seller.name }}</cbc:Name>
      {%- if !it.seller_details.bic.is_empty() %}
      <cac:FinancialInstitutionBranch><cbc:ID>{{ it.seller_details.bic }}</cbc:ID></cac:FinancialInstitutionBranch>
      {%- endif %}
    </cac:PayeeFinancialAccount>
  </cac:PaymentMeans>
  {%- endif %}
  {%- if !it.seller_details.payment_note.is_empty() %}
  <cac:PaymentTerms><cbc:Note>{{ it.seller_details.payment_note }}</cbc:Note></cac:PaymentTerms>
  {%- endif %}
  {%- endif %}
  <cac:TaxTotal>
    <cbc:TaxAmount currencyID="{{ it.currency }}">{{ it.money(it.vat_micros) }}</cbc:TaxAmount>
    <cac:TaxSubtotal>
      <cbc:TaxableAmount currencyID="{{ it.currency }}">{{ it.money(it.net_micros) }}</cbc:TaxableAmount>
      <cbc:TaxAmount currencyID="{{ it.currency }}">{{ it.money(it.vat_micros) }}</cbc:TaxAmount>
      <cac:TaxCategory>
        <cbc:ID>{{ it.vat.category }}</cbc:ID>
        <cbc:Percent>{{ it.vat.rate }}</cbc:Percent>
        {%- if !it.vat.exemption.is_empty() %}
        <cbc:TaxExemptionReason>{{ it.vat.exemption }}</cbc:TaxExemptionReason>
        {%- endif %}
        <cac:TaxScheme><cbc:ID>VAT</cbc:ID></cac:TaxScheme>
      </cac:TaxCategory>
    </cac:TaxSubtotal>
  </cac:TaxTotal>
  {%- if let Some(vat) = it.national_vat %}
  <cac:TaxTotal><cbc:TaxAmount currencyID="{{ vat.currency }}">{{ vat.amount() }}</cbc:TaxAmount></cac:TaxTotal>
  {%- endif %}
  <cac:LegalMonetaryTotal>
    <cbc:LineExtensionAmount currencyID="{{ it.currency }}">{{ it.money(it.net_micros) }}</cbc:LineExtensionAmount>
    <cbc:TaxExclusiveAmount currencyID="{{ it.currency }}">{{ it.money(it.net_micros) }}</cbc:TaxExclusiveAmount>
    <cbc:TaxInclusiveAmount currencyID="{{ it.currency }}">{{ it.money(it.total_micros) }}</cbc:TaxInclusiveAmount>
    <cbc:PayableAmount currencyID="{{ it.currency }}">{{ it.money(it.total_micros) }}</cbc:PayableAmount>
  </cac:LegalMonetaryTotal>
  {%- for line in it.lines %}
  <cac:{{ it.root() }}Line>
    <cbc:ID>{{ loop.index }}</cbc:ID>
    {%- if it.is_credit_note() %}
    <cbc:CreditedQuantity unitCode="{{ line.unit() }}">{{ line.quantity() }}</cbc:CreditedQuantity>
    {%- else %}
    <cbc:InvoicedQuantity unitCode="{{ line.unit() }}">{{ line.quantity() }}</cbc:InvoicedQuantity>
    {%- endif %}
    <cbc:LineExtensionAmount currencyID="{{ it.currency }}">{{ it.money(line.amount_micros) }}</cbc:LineExtensionAmount>
    {%- if let Some((amount, is_charge)) = line.rounding() %}
    <cac:AllowanceCharge>
      <cbc:ChargeIndicator>{{ is_charge }}</cbc:ChargeIndicator>
      <cbc:AllowanceChargeReason>Rounding</cbc:AllowanceChargeReason>
      <cbc:Amount currencyID="{{ it.currency }}">{{ amount }}</cbc:Amount>
    </cac:AllowanceCharge>
    {%- endif %}
    <cac:Item>
      <cbc:Name>{{ line.name() }}</cbc:Name>
      <cac:ClassifiedTaxCategory>
        <cbc:ID>{{ it.vat.category }}</cbc:ID>
        <cbc:Percent>{{ it.vat.rate }}</cbc:Percent>
        <cac:TaxScheme><cbc:ID>VAT</cbc:ID></cac:TaxScheme>
      </cac:ClassifiedTaxCategory>
    </cac:Item>
    <cac:Price>
      <cbc:PriceAmount currencyID="{{ it.currency }}">{{ line.unit_price() }}</cbc:PriceAmount>
    </cac:Price>
  </cac:{{ it.root() }}Line>
  {%- endfor %}
</{{ it.root() }}>
